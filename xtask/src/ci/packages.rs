//! The packages of the root workspace and of the outer one.

use std::error::Error;
use std::path::{Path, PathBuf};

use cargo_metadata::{DependencyKind, MetadataCommand};

/// A workspace with its own lock file and target directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Workspace {
    Root,
    /// `programs`, with `cli` and `examples`.
    Outer,
}

/// A member of a workspace. All paths are relative to the root of the repository.
#[derive(Debug)]
pub(super) struct Package {
    pub(super) name: String,
    pub(super) dir: PathBuf,
    pub(super) workspace: Workspace,
    pub(super) is_default_member: bool,
    /// The directories of the packages that its library and programs need, with any feature.
    pub(super) dependencies: Vec<PathBuf>,
    /// The directories of the packages that only its tests need.
    pub(super) dev_dependencies: Vec<PathBuf>,
}

impl Workspace {
    pub(super) fn dir(self) -> &'static Path {
        Path::new(match self {
            Self::Root => "",
            Self::Outer => "programs",
        })
    }
}

impl Package {
    /// Whether the package is in one of `dirs`, or below.
    pub(super) fn is_in(&self, dirs: &[&str]) -> bool {
        dirs.iter().any(|dir| self.dir.starts_with(dir))
    }
}

/// The members of both workspaces. `root` must be canonical.
pub(super) fn read(root: &Path) -> Result<Vec<Package>, Box<dyn Error>> {
    let mut packages = Vec::new();
    for workspace in [Workspace::Root, Workspace::Outer] {
        let manifest = root.join(workspace.dir()).join("Cargo.toml");
        let metadata = MetadataCommand::new().manifest_path(manifest).no_deps().exec()?;
        for package in metadata.workspace_packages() {
            let mut member = Package {
                name: package.name.to_string(),
                dir: package.manifest_path.as_std_path().with_file_name("").strip_prefix(root)?.to_owned(),
                workspace,
                is_default_member: metadata.workspace_default_members.contains(&package.id),
                dependencies: Vec::new(),
                dev_dependencies: Vec::new(),
            };
            for dependency in &package.dependencies {
                let Some(path) = &dependency.path else { continue };
                let dir = path.as_std_path().strip_prefix(root)?.to_owned();
                match dependency.kind {
                    DependencyKind::Development => member.dev_dependencies.push(dir),
                    _ => member.dependencies.push(dir),
                }
            }
            packages.push(member);
        }
    }
    Ok(packages)
}
