#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod dotenv;
mod forms;
mod mask;
mod masked;
mod process;
mod values;
mod wrapped;

#[doc(hidden)]
pub use crate::{
    mask::Mask,
    masked::Masked,
    process::{declare, mask, refresh, variables},
    values::{
        Names, add_literal, add_value, certain_values, is_secret, masked_values, names_of, names_paths,
        names_user,
    },
};
