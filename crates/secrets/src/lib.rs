#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod decode;
mod dotenv;
mod forms;
mod mask;
mod masked;
mod observed;
mod process;
mod values;
mod wrapped;

#[doc(hidden)]
pub use crate::{
    mask::Mask,
    masked::Masked,
    observed::in_arguments,
    process::{declare, mask, observe_file, observe_launch, refresh, variables},
    values::{
        Names, add_literal, add_value, certain_values, is_plain_word, is_secret, masked_values, names_of,
        names_paths, names_user,
    },
};
