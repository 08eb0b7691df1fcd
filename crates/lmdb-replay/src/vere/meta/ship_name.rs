//! Names of ships, in the syllables of Urbit's `@p`.
//!
//! Source: `++po`, `++ob` and `++scot` of Hoon's standard library. A Feistel cipher with four rounds of MurmurHash3
//! scrambles the numbers of planets, so that neighbours have different names.

/// The name of the ship with number `who`, such as `~zod` or `~sampel-palnet`.
pub fn ship_name(who: u128) -> String {
    let mut rest = scrambled(who);
    if let Ok(galaxy) = u8::try_from(rest) {
        return format!("~{}", syllable(SUFFIXES, galaxy));
    }
    let mut name = String::new();
    let mut words = 0;
    while rest > 0 {
        let [low, high, ..] = rest.to_le_bytes();
        let separator = match words {
            0 => "",
            words if words % 4 == 0 => "--",
            _ => "-",
        };
        name = format!("{}{}{separator}{name}", syllable(PREFIXES, high), syllable(SUFFIXES, low));
        (rest, words) = (rest >> 16, words + 1);
    }
    format!("~{name}")
}

fn syllable(table: &str, number: u8) -> &str {
    let at = 3 * usize::from(number);
    &table[at..at + 3]
}

/// Scrambles the low 32 bits of planets and moons. Does not change galaxies, stars and comets.
fn scrambled(who: u128) -> u128 {
    let Ok(number) = u64::try_from(who) else { return who };
    let [low, high] = [number & 0xFFFF_FFFF, number & !0xFFFF_FFFF];
    let planet = u32::try_from(low).expect("the low half of 64 bits must fit in 32 bits");
    match planet.checked_sub(FIRST_PLANET) {
        Some(planet) => u128::from(high | (u64::from(FIRST_PLANET) + u64::from(permuted(planet)))),
        None => who,
    }
}

/// The permuted number of a planet, counted from 0. Repeats the cipher until the result is a planet's number.
fn permuted(planet: u32) -> u32 {
    let mut planet = u64::from(planet);
    loop {
        planet = cipher(planet);
        if planet < u64::from(u32::MAX - FIRST_PLANET + 1) {
            return u32::try_from(planet).expect("the number of a planet must fit in 32 bits");
        }
    }
}

/// Runs four rounds on a number below 65535 * 65536. Its halves are the remainder and the quotient by 65535.
fn cipher(number: u64) -> u64 {
    let (mut left, mut right) = (number % 0xFFFF, number / 0xFFFF);
    for (round, seed) in SEEDS.into_iter().enumerate() {
        let modulus = if round % 2 == 0 { 0xFFFF } else { 0x1_0000 };
        let mixed = (left + u64::from(murmur3(seed, right))) % modulus;
        (left, right) = (right, mixed);
    }
    if right == 0xFFFF { 0xFFFF * right + left } else { 0xFFFF * left + right }
}

/// MurmurHash3, the 32-bit variant, of the low two bytes of `key`.
fn murmur3(seed: u32, key: u64) -> u32 {
    let key = u32::try_from(key & 0xFFFF).expect("the low 16 bits must fit in 16 bits");
    let key = key.wrapping_mul(0xCC9E_2D51).rotate_left(15).wrapping_mul(0x1B87_3593);
    let mut hash = seed ^ key ^ 2;
    hash = (hash ^ hash >> 16).wrapping_mul(0x85EB_CA6B);
    hash = (hash ^ hash >> 13).wrapping_mul(0xC2B2_AE35);
    hash ^ hash >> 16
}

const FIRST_PLANET: u32 = 0x1_0000;
const SEEDS: [u32; 4] = [0xB76D_5EED, 0xEE28_1300, 0x85BC_AE01, 0x4B38_7AF7];
/// The first syllable of each word, by its high byte.
const PREFIXES: &str = "\
    dozmarbinwansamlitsighidfidlissogdirwacsabwissibrigsoldopmodfoglidhopdardorlorhodfolrintogsilmir\
    holpaslacrovlivdalsatlibtabhanticpidtorbolfosdotlosdilforpilramtirwintadbicdifrocwidbisdasmidlop\
    rilnardapmolsanlocnovsitnidtipsicropwitnatpanminritpodmottamtolsavposnapnopsomfinfonbanmorworsip\
    ronnorbotwicsocwatdolmagpicdavbidbaltimtasmalligsivtagpadsaldivdactansidfabtarmonranniswolmispal\
    lasdismaprabtobrollatlonnodnavfignomnibpagsopralbilhaddocridmocpacravripfaltodtiltinhapmicfanpat\
    taclabmogsimsonpinlomrictapfirhasbosbatpochactidhavsaplindibhosdabbitbarracparloddosbortochilmac\
    tomdigfilfasmithobharmighinradmashalraglagfadtopmophabnilnosmilfopfamdatnoldinhatnacrisfotribhoc\
    nimlarfitwalrapsarnalmoslandondanladdovrivbacpollaptalpitnambonrostonfodponsovnocsorlavmatmipfip";
/// The second syllable of each word, by its low byte.
const SUFFIXES: &str = "\
    zodnecbudwessevpersutletfulpensytdurwepserwylsunrypsyxdyrnuphebpeglupdepdysputlughecryttyvsydnex\
    lunmeplutseppesdelsulpedtemledtulmetwenbynhexfebpyldulhetmevruttylwydtepbesdexsefwycburderneppur\
    rysrebdennutsubpetrulsynregtydsupsemwynrecmegnetsecmulnymtevwebsummutnyxrextebfushepbenmuswyxsym\
    selrucdecwexsyrwetdylmynmesdetbetbeltuxtugmyrpelsyptermebsetdutdegtexsurfeltudnuxruxrenwytnubmed\
    lytdusnebrumtynseglyxpunresredfunrevrefmectedrusbexlebduxrynnumpyxrygryxfeptyrtustyclegnemfermer\
    tenlusnussyltecmexpubrymtucfyllepdebbermughuttunbylsudpemdevlurdefbusbeprunmelpexdytbyttyplevmyl\
    wedducfurfexnulluclennerlexrupnedlecrydlydfenwelnydhusrelrudneshesfetdesretdunlernyrsebhulryllud\
    remlysfynwerrycsugnysnyllyndyndemluxfedsedbecmunlyrtesmudnytbyrsenwegfyrmurtelreptegpecnelnevfes";

#[cfg(test)]
mod tests {
    use super::ship_name;

    /// Names that the network gave.
    #[test]
    fn ship_names_match_known_values() {
        for (who, name) in [
            (0, "~zod"),
            (255, "~fes"),
            (256, "~marzod"),
            (0xFFFF, "~fipfes"),
            (0x1_0000, "~dapnep-ronmyl"),
            (14_287_616, "~rosmur-hobrem"),
            (14_287_617, "~sallus-nodlut"),
            (14_287_618, "~marder-mopdur"),
            (15_663_360, "~nidsut-tomdun"),
            (1_624_961_343, "~sampel-palnet"),
            (0xFFFF_FFFF, "~dostec-risfen"),
            (0x1_0000_0000, "~doznec-dozzod-dozzod"),
            (u128::from(u64::MAX), "~fipfes-fipfes-dostec-risfen"),
            (1 << 64, "~doznec--dozzod-dozzod-dozzod-dozzod"),
            (u128::MAX, "~fipfes-fipfes-fipfes-fipfes--fipfes-fipfes-fipfes-fipfes"),
        ] {
            assert_eq!(ship_name(who), name);
        }
    }
}
