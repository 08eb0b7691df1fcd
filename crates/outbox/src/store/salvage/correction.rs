//! Finds one wrong byte from a CRC-32.
//!
//! A CRC is linear. So the difference between the stored and the computed one is the CRC register after the wrong bits
//! and the following zeros. Running the register backwards leads to a value of one byte at the position of the error.

/// Each change of one byte after which `bytes` end with the CRC-32 of the rest, as an offset and the bits to flip.
///
/// Other corruption gives a false result about once per 16 MiB, so check a long one by other means.
pub(super) fn corrections(bytes: &[u8]) -> Vec<(usize, u8)> {
    let Some((content, stored)) = bytes.split_last_chunk() else { return Vec::new() };
    let mut register = crc32fast::hash(content) ^ u32::from_le_bytes(*stored);
    if register == 0 {
        return Vec::new();
    }
    let mut found: Vec<_> =
        (content.len()..).zip(register.to_le_bytes()).filter(|(_, bits)| *bits != 0).collect();
    if found.len() > 1 {
        found.clear();
    }
    for offset in (0..content.len()).rev() {
        for _ in 0..8 {
            register = if register >> 31 == 1 { (register ^ POLYNOMIAL) << 1 | 1 } else { register << 1 };
        }
        found.extend(u8::try_from(register).ok().map(|bits| (offset, bits)));
    }
    found
}

/// The CRC-32 polynomial of IEEE 802.3, reflected.
const POLYNOMIAL: u32 = 0xEDB8_8320;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_wrong_byte_of_a_short_block_has_one_correction() {
        let mut whole = b"the content of a block".to_vec();
        whole.extend(crc32fast::hash(&whole).to_le_bytes());
        assert_eq!(corrections(&whole), []);
        for (offset, bits) in (0..whole.len()).flat_map(|offset| (1..=255).map(move |bits| (offset, bits))) {
            let mut bytes = whole.clone();
            bytes[offset] ^= bits;
            assert_eq!(corrections(&bytes), [(offset, bits)]);
        }
    }
}
