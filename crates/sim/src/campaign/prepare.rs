//! The run that fills a [`DiskImage`].

use std::error::Error;
use std::future::Future;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use crate::disk::DiskImage;
use crate::run::fresh_thread::on_fresh_thread;
use crate::run::phases::run_test;
use crate::run::request::Request;
use crate::scenario::Test;
use crate::scenario::context::SimContext;

impl DiskImage {
    /// Runs `fill` on a node with an empty disk, and returns its files, synced or not.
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
        if let Some(failure) = on_fresh_thread(SEED, run) {
            panic!("cannot prepare the disk image: {failure}");
        }
        image.get().expect("a run passes only if its client has ended").clone()
    }
}

const SEED: u64 = 0;
const TIME_LIMIT: Duration = Duration::from_secs(3600);
