//! The run that fills a [`DiskImage`].

mod cache;

use std::collections::BTreeSet;
use std::error::Error;
use std::future::Future;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use crate::disk::DiskImage;
use crate::providers::recording_files;
use crate::run::fresh_thread::on_fresh_thread;
use crate::run::phases::run_test;
use crate::run::request::Request;
use crate::scenario::Test;
use crate::scenario::context::SimContext;
use cache::Cache;

impl DiskImage {
    /// Runs `fill` on a node with an empty disk, and returns an image of its files, synced or not.
    ///
    /// The run has no faults and always the same seed, so each process gets the same image. Call this function once,
    /// outside the definition of the test.
    ///
    /// ```
    /// use samestep_provider_traits::StorageProvider;
    /// use samestep_sim::{DiskImage, check};
    ///
    /// let image = DiskImage::prepare(|node| async move {
    ///     Ok(node.storage().create_dir_all("data/base".as_ref()).await?)
    /// });
    /// check(|test| {
    ///     let server = test.node("database", 1, |node| async move {
    ///         Ok(node.storage().metadata("data/base".as_ref()).await.map(drop)?)
    ///     });
    ///     server.disk(&image);
    /// #   test.client("user", |node| async move { Ok(node.sleep(std::time::Duration::from_secs(1)).await) });
    /// });
    /// ```
    ///
    /// # Panics
    ///
    /// If `fill` fails, panics, or takes more than an hour of simulated time.
    #[track_caller]
    pub fn prepare<F, R>(fill: F) -> Self
    where
        F: Fn(SimContext) -> R + Send + Sync + 'static,
        R: Future<Output = Result<(), Box<dyn Error>>> + 'static,
    {
        Self::fill(fill).0
    }

    /// Like [`Self::prepare`], but caches the image for later processes of this test binary.
    ///
    /// The image is prepared again if the binary has changed, or a file of the machine that a program of
    /// `samestep-guest` has run, read or copied. `key` must contain all other values that `fill` depends on, such as
    /// captured paths and environment variables. Each call site and key has a file in `samestep-disks`, beside the
    /// binary. You can delete that directory at any time.
    ///
    /// # Panics
    ///
    /// As for [`Self::prepare`].
    #[track_caller]
    pub fn prepare_cached<F, R>(key: &str, fill: F) -> Self
    where
        F: Fn(SimContext) -> R + Send + Sync + 'static,
        R: Future<Output = Result<(), Box<dyn Error>>> + 'static,
    {
        let key = format!("{} {} {key}", std::panic::Location::caller(), std::any::type_name::<F>());
        let Ok(cache) = Cache::new(&key) else { return Self::prepare(fill) };
        if let Some(image) = cache.load() {
            return image;
        }
        let (image, inputs) = Self::fill(fill);
        cache.store(&image, inputs)
    }

    /// Returns the image, and the paths of the machine that it depends on.
    #[track_caller]
    fn fill<F, R>(fill: F) -> (Self, BTreeSet<PathBuf>)
    where
        F: Fn(SimContext) -> R + Send + Sync + 'static,
        R: Future<Output = Result<(), Box<dyn Error>>> + 'static,
    {
        let (fill, image) = (Arc::new(fill), Arc::new(OnceLock::new()));
        let define = |test: &mut Test| {
            let (fill, image) = (Arc::clone(&fill), Arc::clone(&image));
            test.liveness_limit(TIME_LIMIT);
            test.client("image", move |node| {
                let (filled, image) = (fill(node.clone()), Arc::clone(&image));
                async move {
                    filled.await?;
                    let files = node.storage().image()?;
                    image.get_or_init(|| files);
                    Ok(())
                }
            });
        };
        let run = || run_test(&define, &Request::of_seed(SEED)).failure().map(ToString::to_string);
        let (failure, inputs) = on_fresh_thread(SEED, || recording_files(run));
        if let Some(failure) = failure {
            panic!("cannot prepare the disk image: {failure}");
        }
        (image.get().expect("a run passes only if its client has ended").clone(), inputs)
    }
}

const SEED: u64 = 0;
const TIME_LIMIT: Duration = Duration::from_secs(3600);
