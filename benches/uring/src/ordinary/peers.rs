//! The calls of the ordinary rows on each runtime.

use std::path::Path;

use samestep_provider_traits::{File, OpenOptions, Providers, StorageProvider, TaskProvider, TcpStream};
use samestep_uring_rt::{UringFile, UringStream};

use super::OrdinaryPeer;
use crate::peers::Ours;

impl OrdinaryPeer for Ours {
    async fn yield_now(&self) {
        self.world().task().yield_now().await;
    }

    async fn blocking(&self, job: impl FnOnce() -> u64 + Send + 'static) -> u64 {
        self.world().task().run_blocking(job).await.expect(WORKS)
    }

    async fn open_and_close(&self, path: &Path) {
        open_ours(self, path).await.close().await.expect(WORKS);
    }

    async fn read_file(&self, path: &Path) -> Vec<u8> {
        let file = open_ours(self, path).await;
        let len = usize::try_from(file.metadata().await.expect(WORKS).len).expect(WORKS);
        let (read, bytes) = file.read_at(Vec::with_capacity(len), 0).await;
        read.and(file.close().await).expect(WORKS);
        bytes
    }

    async fn length_of(&self, path: &Path) -> u64 {
        self.world().storage().metadata(self.relative(path)).await.expect(WORKS).len
    }

    /// The runtime sets it.
    fn set_nodelay(_: &UringStream) {}

    async fn read_some(stream: &mut UringStream, buf: Vec<u8>) -> Vec<u8> {
        filled(stream.read(buf).await)
    }

    async fn write_all(stream: &mut UringStream, buf: Vec<u8>) -> Vec<u8> {
        filled(stream.write_all(buf).await)
    }
}

async fn open_ours(ours: &Ours, path: &Path) -> UringFile {
    ours.world().storage().open(ours.relative(path), OpenOptions::read_only()).await.expect(WORKS)
}

fn filled<T>((result, buf): (std::io::Result<T>, Vec<u8>)) -> Vec<u8> {
    result.expect(WORKS);
    buf
}

#[cfg(feature = "peers")]
mod others {
    use std::path::{Path, PathBuf};

    use futures_lite::future::yield_now;

    use super::{OrdinaryPeer, WORKS, filled};
    use crate::peers::{Compio, Glommio, Monoio, Tokio};

    /// The calls on a stream that borrows its buffers.
    macro_rules! borrowing_stream {
        ($read:path, $write_all:path) => {
            async fn read_some(stream: &mut Self::Stream, mut buf: Vec<u8>) -> Vec<u8> {
                buf.resize(buf.capacity(), 0);
                let count = $read(stream, &mut buf).await.expect(WORKS);
                buf.truncate(count);
                buf
            }

            async fn write_all(stream: &mut Self::Stream, buf: Vec<u8>) -> Vec<u8> {
                $write_all(stream, &buf).await.expect(WORKS);
                buf
            }
        };
    }

    impl OrdinaryPeer for Tokio {
        async fn yield_now(&self) {
            tokio::task::yield_now().await;
        }

        async fn blocking(&self, job: impl FnOnce() -> u64 + Send + 'static) -> u64 {
            tokio::task::spawn_blocking(job).await.expect(WORKS)
        }

        async fn open_and_close(&self, path: &Path) {
            on_pool(path, std::fs::File::open).await;
        }

        async fn read_file(&self, path: &Path) -> Vec<u8> {
            on_pool(path, std::fs::read).await
        }

        async fn length_of(&self, path: &Path) -> u64 {
            on_pool(path, std::fs::metadata).await.len()
        }

        fn set_nodelay(stream: &Self::Stream) {
            stream.set_nodelay(true).expect(WORKS);
        }

        borrowing_stream!(tokio::io::AsyncReadExt::read, tokio::io::AsyncWriteExt::write_all);
    }

    /// The functions of `tokio::fs` do the same.
    async fn on_pool<T: Send + 'static>(path: &Path, call: fn(PathBuf) -> std::io::Result<T>) -> T {
        let path = path.to_owned();
        tokio::task::spawn_blocking(move || call(path)).await.expect(WORKS).expect(WORKS)
    }

    impl OrdinaryPeer for Monoio {
        async fn yield_now(&self) {
            yield_now().await;
        }

        async fn blocking(&self, job: impl FnOnce() -> u64 + Send + 'static) -> u64 {
            monoio::spawn_blocking(job).await.expect(WORKS)
        }

        async fn open_and_close(&self, path: &Path) {
            monoio::fs::File::open(path).await.expect(WORKS).close().await.expect(WORKS);
        }

        async fn read_file(&self, path: &Path) -> Vec<u8> {
            monoio::fs::read(path).await.expect(WORKS)
        }

        async fn length_of(&self, path: &Path) -> u64 {
            monoio::fs::metadata(path).await.expect(WORKS).len()
        }

        fn set_nodelay(stream: &Self::Stream) {
            stream.set_nodelay(true).expect(WORKS);
        }

        async fn read_some(stream: &mut Self::Stream, mut buf: Vec<u8>) -> Vec<u8> {
            buf.clear();
            filled(monoio::io::AsyncReadRent::read(stream, buf).await)
        }

        async fn write_all(stream: &mut Self::Stream, buf: Vec<u8>) -> Vec<u8> {
            filled(monoio::io::AsyncWriteRentExt::write_all(stream, buf).await)
        }
    }

    impl OrdinaryPeer for Compio {
        async fn yield_now(&self) {
            yield_now().await;
        }

        async fn blocking(&self, job: impl FnOnce() -> u64 + Send + 'static) -> u64 {
            compio::runtime::spawn_blocking(job).await.expect(WORKS)
        }

        async fn open_and_close(&self, path: &Path) {
            compio::fs::File::open(path).await.expect(WORKS).close().await.expect(WORKS);
        }

        async fn read_file(&self, path: &Path) -> Vec<u8> {
            compio::fs::read(path).await.expect(WORKS)
        }

        async fn length_of(&self, path: &Path) -> u64 {
            compio::fs::metadata(path).await.expect(WORKS).len()
        }

        fn set_nodelay(stream: &Self::Stream) {
            stream.set_nodelay(true).expect(WORKS);
        }

        async fn read_some(stream: &mut Self::Stream, mut buf: Vec<u8>) -> Vec<u8> {
            buf.clear();
            filled(compio::io::AsyncRead::read(stream, buf).await.into())
        }

        async fn write_all(stream: &mut Self::Stream, buf: Vec<u8>) -> Vec<u8> {
            filled(compio::io::AsyncWriteExt::write_all(stream, buf).await.into())
        }
    }

    impl OrdinaryPeer for Glommio {
        async fn yield_now(&self) {
            glommio::executor().yield_task_queue_now().await;
        }

        async fn blocking(&self, job: impl FnOnce() -> u64 + Send + 'static) -> u64 {
            glommio::executor().spawn_blocking(job).await
        }

        async fn open_and_close(&self, path: &Path) {
            glommio::io::BufferedFile::open(path).await.expect(WORKS).close().await.expect(WORKS);
        }

        async fn read_file(&self, path: &Path) -> Vec<u8> {
            let file = glommio::io::BufferedFile::open(path).await.expect(WORKS);
            let len = usize::try_from(file.file_size().await.expect(WORKS)).expect(WORKS);
            let bytes = file.read_at(0, len).await.expect(WORKS).to_vec();
            file.close().await.expect(WORKS);
            bytes
        }

        /// glommio has no such call.
        async fn length_of(&self, path: &Path) -> u64 {
            let path = path.to_owned();
            self.blocking(move || std::fs::metadata(path).expect(WORKS).len()).await
        }

        fn set_nodelay(stream: &Self::Stream) {
            stream.set_nodelay(true).expect(WORKS);
        }

        borrowing_stream!(futures_lite::AsyncReadExt::read, futures_lite::AsyncWriteExt::write_all);
    }
}

const WORKS: &str = "the files exist, and the client stays connected";
