//! Encodes messages as bytes.

use std::error::Error;

use serde::Serialize;
use serde::de::DeserializeOwned;

/// A format in which messages are encoded, such as JSON.
pub trait MessageCodec: Clone + Send + Sync + 'static {
    /// Encodes `message`.
    ///
    /// # Errors
    ///
    /// [`CodecError::Encode`] if the format cannot represent the message. [`CodecError::TooLong`] if the result exceeds
    /// the length that peers accept.
    fn encode<T: Serialize>(&self, message: &T) -> Result<Vec<u8>, CodecError>;

    /// Decodes a message from all of `bytes`, which may be hostile.
    ///
    /// # Errors
    ///
    /// [`CodecError::Decode`] if the bytes are not a valid message. [`CodecError::TooLong`] if they exceed the limit.
    /// The length is checked first.
    fn decode<T: DeserializeOwned>(&self, bytes: &[u8]) -> Result<T, CodecError>;
}

/// The reason why a message could not be encoded or decoded.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CodecError {
    /// The format cannot represent this message. Change the message.
    #[error("the message cannot be encoded: the format does not support one of its values")]
    Encode(#[source] Box<dyn Error + Send + Sync>),
    /// The bytes are not a valid message. Drop them, or close the connection.
    #[error("the bytes are not a valid message: drop them, or close the connection")]
    Decode(#[source] Box<dyn Error + Send + Sync>),
    /// The message is too long. Split it.
    #[error("the message has {bytes} bytes, more than the limit of {bytes_max}: split it")]
    TooLong {
        /// The length of the message in bytes.
        bytes: usize,
        /// The maximum length in bytes.
        bytes_max: usize,
    },
}

/// Encodes messages as JSON, which is easy to read while debugging. Values can nest at most 128 levels deep.
#[derive(Clone, Copy, Debug, Default)]
pub struct JsonCodec;

impl MessageCodec for JsonCodec {
    fn encode<T: Serialize>(&self, message: &T) -> Result<Vec<u8>, CodecError> {
        let bytes = serde_json::to_vec(message).map_err(|error| CodecError::Encode(Box::new(error)))?;
        check_length(&bytes)?;
        Ok(bytes)
    }

    fn decode<T: DeserializeOwned>(&self, bytes: &[u8]) -> Result<T, CodecError> {
        check_length(bytes)?;
        serde_json::from_slice(bytes).map_err(|error| CodecError::Decode(Box::new(error)))
    }
}

fn check_length(bytes: &[u8]) -> Result<(), CodecError> {
    let bytes = bytes.len();
    if bytes > MESSAGE_BYTES_MAX {
        return Err(CodecError::TooLong { bytes, bytes_max: MESSAGE_BYTES_MAX });
    }
    Ok(())
}

/// The maximum length of a message that [`JsonCodec`] encodes or decodes, in bytes.
pub const MESSAGE_BYTES_MAX: usize = 64 * 1024 * 1024;

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::error::Error;

    use serde::{Deserialize, Serialize};

    use super::{CodecError, JsonCodec, MESSAGE_BYTES_MAX, MessageCodec};

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Put {
        key: u32,
        value: String,
    }

    #[test]
    fn the_codec_writes_standard_json() {
        let put = Put { key: 7, value: "a\"b".into() };
        let bytes = JsonCodec.encode(&put).unwrap();
        assert_eq!(bytes, br#"{"key":7,"value":"a\"b"}"#);
        assert_eq!(JsonCodec.decode::<Put>(&bytes).unwrap(), put);
    }

    #[test]
    fn a_malformed_message_is_an_error_with_its_cause() {
        let error = JsonCodec.decode::<Put>(br#"{"key":7}"#).unwrap_err();
        assert!(matches!(error, CodecError::Decode(_)));
        assert!(error.source().unwrap().to_string().contains("missing field `value`"), "{error:?}");
        // JSON allows only strings as keys.
        let error = JsonCodec.encode(&BTreeMap::from([((1, 2), 3)])).unwrap_err();
        assert!(matches!(error, CodecError::Encode(_)), "{error:?}");
    }

    #[test]
    fn hostile_input_exhausts_neither_stack_nor_memory() {
        let deep = "[".repeat(1 << 20);
        assert!(matches!(JsonCodec.decode::<serde_json::Value>(deep.as_bytes()), Err(CodecError::Decode(_))));
        let long = vec![b' '; MESSAGE_BYTES_MAX + 1];
        let error = JsonCodec.decode::<Put>(&long).unwrap_err();
        assert!(matches!(error, CodecError::TooLong { bytes, .. } if bytes == long.len()), "{error:?}");
    }
}
