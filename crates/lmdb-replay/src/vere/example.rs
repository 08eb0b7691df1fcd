//! The set-up that the examples in the documentation share.

/// The text of an example. Its lines can use `dir`, a temporary directory, and `zod`, the path of a pier in it. That
/// pier has one event, whose jam is `boot`.
macro_rules! example {
    ($($line:literal)*) => {
        concat!(
            "\n```\n# use samestep_lmdb_replay::{WriteOptions, lock::ProcessIds, vere::*, vere::maintain::*};\n",
            "# let temporary = tempfile::tempdir()?;\n",
            "# let (dir, zod) = (temporary.path(), temporary.path().join(\"zod\"));\n",
            "# let identity = Identity { who: 0, is_fake: true, life: 1 };\n",
            "# let (disk, format, write) = (DiskVersion::Epochs, EpochFormat::Image, WriteOptions::default());\n",
            "# let pier = create_pier(&zod, &PierSpec { identity, disk, format, runtime: \"4.0\".into(), write })?;\n",
            "# let boot = samestep_noun::Noun::from((1, 0, 0, 42)).jam();\n",
            "# Appender::open(&pier, write)?.append(&[StoredEvent { mug: 0, jam: &boot }])?;\n",
            "# drop(pier);\n",
            $($line, "\n",)*
            "# Ok::<(), Box<dyn std::error::Error>>(())\n```\n"
        )
    };
}
pub(super) use example;
