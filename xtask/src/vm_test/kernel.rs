//! Gets kernels from Debian's packages, without installing them.

use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A kernel that can be booted.
#[derive(Debug)]
pub(crate) struct Kernel {
    pub(crate) release: String,
    pub(crate) image: PathBuf,
}

impl Kernel {
    /// The cloud kernel of a Debian release. It has built-in drivers for NVMe and ext4. A kernel that was downloaded
    /// before is taken from `dir`.
    ///
    /// # Errors
    ///
    /// The reason that the package is not available.
    pub(crate) fn of(suite: &str, dir: &Path) -> Result<Self, Box<dyn Error>> {
        let unpacked = dir.join("kernels").join(suite);
        if let Some(kernel) = Self::find(&unpacked) {
            return Ok(kernel);
        }
        let apt = Apt::new(suite, &dir.join("apt").join(suite))?;
        let mut package = META_PACKAGE.to_owned();
        // The first package depends on the newest kernel package. Since Linux 6.17, that one depends on another.
        for _ in 0..3 {
            let shown = apt.run("apt-cache", &["show", "--no-all-versions", &package])?;
            if package != META_PACKAGE {
                let archive = apt.download(&package)?;
                Apt::unpack(&archive, &unpacked)?;
                if let Some(kernel) = Self::find(&unpacked) {
                    return Ok(kernel);
                }
            }
            package =
                next_package(&shown).ok_or_else(|| format!("the package {package} depends on no kernel"))?;
        }
        Err(format!("the kernel package of {suite} has no kernel in /boot or beside its modules").into())
    }

    /// The kernel is in `/boot`, or since Linux 7.3 next to its modules.
    fn find(unpacked: &Path) -> Option<Self> {
        let names = |dir: PathBuf| {
            let entries = fs::read_dir(dir).into_iter().flatten().flatten();
            entries.filter_map(|entry| Some((entry.file_name().into_string().ok()?, entry.path())))
        };
        let in_boot = names(unpacked.join("boot"))
            .filter_map(|(name, path)| Some((name.strip_prefix("vmlinuz-")?.to_owned(), path)));
        let beside_modules = names(unpacked.join("usr/lib/modules"))
            .map(|(release, dir)| (release, dir.join("vmlinuz")))
            .filter(|(_, image)| image.is_file());
        in_boot.chain(beside_modules).next().map(|(release, image)| Self { release, image })
    }
}

/// The first dependency that may contain the kernel.
fn next_package(shown: &str) -> Option<String> {
    let depends = shown.lines().find_map(|line| line.strip_prefix("Depends: "))?;
    let names = depends.split(',').filter_map(|dependency| dependency.split_whitespace().next());
    let mut kernels =
        names.filter(|name| name.starts_with("linux-image-") || name.starts_with("linux-binary-"));
    kernels.next().map(str::to_owned)
}

/// Debian's package tools, with their own package lists.
struct Apt {
    dir: PathBuf,
    options: Vec<String>,
}

impl Apt {
    fn new(suite: &str, dir: &Path) -> Result<Self, Box<dyn Error>> {
        if !suite.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-') {
            return Err(
                format!("`{suite}` is not the name of a Debian release: use one such as trixie").into()
            );
        }
        let (lists, cache) = (dir.join("lists"), dir.join("cache"));
        fs::create_dir_all(lists.join("partial"))?;
        fs::create_dir_all(cache.join("archives/partial"))?;
        let sources = dir.join("sources.list");
        let source = format!("deb [signed-by={KEYS}] {} {suite} main\n", Self::mirror()?);
        fs::write(&sources, source)?;
        let options = [
            format!("Dir::Etc::sourcelist={}", sources.display()),
            "Dir::Etc::sourceparts=-".to_owned(),
            format!("Dir::State::lists={}", lists.display()),
            format!("Dir::Cache={}", cache.display()),
            "APT::Get::List-Cleanup=0".to_owned(),
            // Without this, apt does not select a backport.
            format!("APT::Default-Release={suite}"),
            // By default apt downloads as another user, which cannot write to this directory.
            "APT::Sandbox::User=root".to_owned(),
            "Acquire::Retries=2".to_owned(),
        ];
        let options = options.into_iter().flat_map(|option| ["-o".to_owned(), option]).collect();
        let this = Self { dir: dir.to_owned(), options };
        this.run("apt-get", &["--quiet", "--error-on=any", "update"])?;
        Ok(this)
    }

    /// The Debian mirror that this machine uses.
    fn mirror() -> Result<String, Box<dyn Error>> {
        let output = Command::new("apt-get")
            .args(["indextargets", "--format", "$(REPO_URI) $(LABEL)", "Created-By: Packages"])
            .output()?;
        let targets = String::from_utf8(output.stdout)?;
        let mirror = targets.lines().find_map(|line| line.strip_suffix(" Debian"));
        Ok(mirror
            .ok_or("apt-get has no Debian mirror: run this on Debian or in a Debian container")?
            .to_owned())
    }

    fn run(&self, program: &str, arguments: &[&str]) -> Result<String, Box<dyn Error>> {
        let output =
            Command::new(program).args(&self.options).args(arguments).current_dir(&self.dir).output()?;
        if !output.status.success() {
            let said = String::from_utf8_lossy(&output.stderr);
            let last = said.lines().last().unwrap_or("no error message").to_owned();
            return Err(format!("`{program} {}` failed: {last}", arguments.join(" ")).into());
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Downloads the archive of a package.
    fn download(&self, package: &str) -> Result<PathBuf, Box<dyn Error>> {
        self.run("apt-get", &["--quiet", "download", package])?;
        let prefix = format!("{package}_");
        let archive = fs::read_dir(&self.dir)?
            .flatten()
            .find(|entry| entry.file_name().to_string_lossy().starts_with(&prefix));
        Ok(archive.ok_or_else(|| format!("apt-get downloaded no archive of the package {package}"))?.path())
    }

    fn unpack(archive: &Path, to: &Path) -> Result<(), Box<dyn Error>> {
        fs::create_dir_all(to)?;
        let (archive, to) = (archive.display().to_string(), to.display().to_string());
        let unpacked = Command::new("dpkg-deb").args(["--extract", &archive, &to]).status()?;
        if unpacked.success() { Ok(()) } else { Err(format!("dpkg-deb could not unpack {archive}").into()) }
    }
}

const META_PACKAGE: &str = "linux-image-cloud-amd64";
const KEYS: &str = "/usr/share/keyrings/debian-archive-keyring.gpg";

#[cfg(test)]
mod tests {
    use super::next_package;

    #[test]
    fn the_next_package_is_the_kernel_that_is_depended_on() {
        let check = |depends: &str, expected: Option<&str>| {
            let shown = format!("Package: p\nDepends: {depends}\nDescription: d\n");
            assert_eq!(next_package(&shown).as_deref(), expected);
        };
        check("linux-image-6.1.0-56-cloud-amd64 (= 6.1.1-1)", Some("linux-image-6.1.0-56-cloud-amd64"));
        check(
            "kmod, linux-base (>= 4.12~), linux-binary-7.2 (= 7.2.1), initramfs-tools",
            Some("linux-binary-7.2"),
        );
        check("kmod", None);
        assert_eq!(next_package("Package: p\n"), None);
    }
}
