//! Requests for files and their responses. Generic over the storage traits, without a runtime.

use std::ffi::OsString;
use std::io::{self, ErrorKind, Write};
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http_body_util::{Either, Full};
use hyper::body::{Body, Frame, SizeHint};
use hyper::header::{ALLOW, CONTENT_TYPE, RETRY_AFTER};
use hyper::{Method, Request, Response, StatusCode};
use samestep_provider_traits::{BufResult, File, FileKind, OpenOptions, StorageProvider};

type Answer<F> = Response<Either<FileBody<F>, Full<Bytes>>>;

/// Answers GET and HEAD with the file that the path names. For a directory, this is its `index.html`.
pub(crate) async fn respond<S: StorageProvider, B>(
    storage: &S,
    request: Request<B>,
) -> io::Result<Answer<S::File>> {
    if ![Method::GET, Method::HEAD].contains(request.method()) {
        let mut response = refuse(StatusCode::METHOD_NOT_ALLOWED);
        response.headers_mut().insert(ALLOW, "GET, HEAD".parse().expect("it is a header's value"));
        return Ok(response);
    }
    let opened = match path_of(request.uri().path()) {
        Some(path) => open(storage, path).await,
        None => Err(ErrorKind::InvalidInput.into()),
    };
    Ok(match opened {
        Ok((body, content_type)) => {
            // hyper sends the length, and omits the body for HEAD.
            let mut response = Response::new(Either::Left(body));
            response
                .headers_mut()
                .insert(CONTENT_TYPE, content_type.parse().expect("it is a header's value"));
            response
        }
        Err(error) => match error.kind() {
            ErrorKind::InvalidInput => refuse(StatusCode::BAD_REQUEST),
            // No file has a name that is too long.
            ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::InvalidFilename => {
                refuse(StatusCode::NOT_FOUND)
            }
            ErrorKind::PermissionDenied => refuse(StatusCode::FORBIDDEN),
            // Temporary errors, such as a lack of descriptors.
            _ => {
                let _may_be_closed =
                    writeln!(io::stderr(), "{}: {error}", request.uri().path().escape_debug());
                let mut response = refuse(StatusCode::SERVICE_UNAVAILABLE);
                response.headers_mut().insert(RETRY_AFTER, 1.into());
                response
            }
        },
    })
}

fn refuse<F>(status: StatusCode) -> Answer<F> {
    let mut response = Response::new(Either::Right(Full::from(format!("{status}\n"))));
    *response.status_mut() = status;
    response
}

async fn open<S: StorageProvider>(
    storage: &S,
    mut path: PathBuf,
) -> io::Result<(FileBody<S::File>, &'static str)> {
    let mut metadata = storage.metadata(&path).await?;
    if metadata.kind == FileKind::Directory {
        path.push("index.html");
        metadata = storage.metadata(&path).await?;
    }
    // Opening a pipe or a device might block without end.
    if metadata.kind != FileKind::File {
        return Err(ErrorKind::NotFound.into());
    }
    let file = storage.open(&path, OpenOptions::read_only()).await?;
    let left = file.metadata().await?.len;
    Ok((FileBody { file, offset: 0, left, read: None }, content_type(&path)))
}

/// The path below the root that a request names, with `%` codes decoded. `None` if a code is malformed. The storage
/// checks that the path stays below the root.
fn path_of(path: &str) -> Option<PathBuf> {
    let mut decoded = Vec::with_capacity(path.len());
    let mut bytes = path.trim_start_matches('/').bytes();
    while let Some(byte) = bytes.next() {
        decoded.push(match byte {
            b'%' => {
                let mut digit = || char::from(bytes.next()?).to_digit(16);
                u8::try_from(digit()? * 16 + digit()?).ok()?
            }
            byte => byte,
        });
    }
    Some(OsString::from_vec(decoded).into())
}

fn content_type(path: &Path) -> &'static str {
    match path.extension().and_then(|extension| extension.to_str()) {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("txt" | "md") => "text/plain; charset=utf-8",
        Some("png") => "image/png",
        Some("svg") => "image/svg+xml",
        _ => "application/octet-stream",
    }
}

/// The bytes of a file, read as fast as the client receives them.
pub(crate) struct FileBody<F> {
    file: F,
    offset: u64,
    left: u64,
    read: Option<Read>,
}

type Read = Pin<Box<dyn Future<Output = BufResult<usize, Vec<u8>>>>>;

impl<F: File + Unpin> Body for FileBody<F> {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let this = &mut *self;
        if this.left == 0 {
            return Poll::Ready(None);
        }
        let read = this.read.get_or_insert_with(|| {
            let len = usize::try_from(this.left).unwrap_or(usize::MAX).min(PART_BYTES);
            Box::pin(this.file.read_at(Vec::with_capacity(len), this.offset))
        });
        let (count, mut bytes) = ready!(read.as_mut().poll(cx));
        this.read = None;
        if count? == 0 {
            // The length was already sent, so only closing the connection can report the missing bytes.
            return Poll::Ready(Some(Err(ErrorKind::UnexpectedEof.into())));
        }
        bytes.truncate(usize::try_from(this.left).unwrap_or(usize::MAX));
        this.offset += bytes.len() as u64;
        this.left -= bytes.len() as u64;
        Poll::Ready(Some(Ok(Frame::data(bytes.into()))))
    }

    fn is_end_stream(&self) -> bool {
        self.left == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.left)
    }
}

const PART_BYTES: usize = 64 * 1024;

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::path_of;

    #[test]
    fn paths_are_decoded() {
        let check = |path, expected: Option<&str>| {
            assert_eq!(path_of(path).as_deref(), expected.map(Path::new), "{path}");
        };
        check("/", Some(""));
        check("/a/b.txt", Some("a/b.txt"));
        check("/a%20b%2Fc", Some("a b/c"));
        check("//a", Some("a"));
        for path in ["/%", "/%4", "/%zz", "/%+1"] {
            check(path, None);
        }
    }
}
