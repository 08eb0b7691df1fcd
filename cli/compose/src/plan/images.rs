//! The images of all services.

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::problems::Problems;
use super::{Result, in_service};
use crate::file::{File, Service};
use crate::image::{self, Advice, Image, Request};

type Variables = BTreeMap<String, String>;

/// The images that are loaded so far, by their names and archives.
pub(super) type Cache = BTreeMap<(String, Option<PathBuf>), Image>;

/// Adds an error for each image that `file` or a later version of it misses, and then the advice for all of them. This is
/// quick, because it unpacks none.
pub(super) fn find_all(
    file: &File,
    later_files: &[File],
    variables: &Variables,
    cache: &Cache,
    problems: &mut Problems,
) {
    let mut advice = Advice::default();
    let requests = [file].into_iter().chain(later_files).flat_map(|file| requests(file, variables));
    for (service, request) in requests.filter(|(_, it)| !cache.contains_key(&key(it))) {
        let found = image::find(&request).inspect_err(|error| advice.add(error));
        problems.recover(found.map_err(|error| in_service(service)(error.into())));
    }
    if let Some(text) = advice.text(&file.directory, file.settings.images.values()) {
        problems.recover::<()>(Err(text.into()));
    }
}

/// The images by their names.
pub(super) fn load_all(
    file: &File,
    variables: &Variables,
    cache: &mut Cache,
    print: &mut dyn FnMut(&str),
) -> Result<BTreeMap<String, Image>> {
    let mut problems = Problems::default();
    let mut images = BTreeMap::new();
    for (service, request) in requests(file, variables) {
        let image = cache.get(&key(&request)).cloned().map_or_else(|| image::load(&request, print), Ok);
        if let Some(image) = problems.recover(image.map_err(|error| in_service(service)(error.into()))) {
            cache.insert(key(&request), image.clone());
            images.insert(request.name.to_owned(), image);
        }
    }
    problems.check().map(|()| images)
}

fn key(request: &Request<'_>) -> (String, Option<PathBuf>) {
    (request.name.to_owned(), request.archive.map(Into::into))
}

/// One for each name, with the first service that has it.
fn requests<'a>(file: &'a File, variables: &'a Variables) -> Vec<(&'a Service, Request<'a>)> {
    let mut requests: Vec<(&Service, Request)> = Vec::new();
    for service in &file.services {
        let is_new = |name: &&String| requests.iter().all(|(_, earlier)| earlier.name != *name);
        let Some(name) = service.image.as_ref().filter(is_new) else { continue };
        let archive = file.settings.images.get(name).map(PathBuf::as_path);
        let request = Request {
            name,
            archive,
            archives: &file.settings.images,
            directory: &file.directory,
            has_build: service.has_build,
            variables,
        };
        requests.push((service, request));
    }
    requests
}
