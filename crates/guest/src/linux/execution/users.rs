//! The user with which a program starts.

use std::fs;

use super::inputs::note_file;
use crate::linux::node::Layer;
use crate::linux::root;
use crate::linux::wire::{Identity, Owner, User};
use crate::service::Service;
use crate::settings::Settings;

pub(super) struct Account {
    pub(super) name: String,
    pub(super) user: User,
    pub(super) home: String,
}

/// Whether a program needs a disk that stores owners.
pub(super) fn wants_users(settings: &Settings) -> bool {
    settings.root.is_some() || settings.user.as_ref().is_some_and(|(_, id)| *id == 0)
}

impl Account {
    /// As in Docker, the files of a root directory decide the groups and the home of an id that they list.
    pub(super) fn new(
        wanted: Option<&(String, u32)>,
        service: &Service,
        layer: Option<&Layer>,
    ) -> Result<Self, String> {
        let default = Identity::default();
        let (name, id) = wanted.cloned().unwrap_or((default.user_name, default.owner.user));
        check(&name, id)?;
        let user = User { ids: Owner { user: id, group: id }, is_privileged: id == 0, ..User::default() };
        let mut account = Self { name, user, home: "/".to_owned() };
        let read = |path: &str| {
            let path = root::on_machine(&layer?.root, &layer?.find_file(path.as_ref())?);
            note_file(&path);
            Some(String::from_utf8_lossy(&fs::read(path).ok()?).into_owned())
        };
        let [users, groups] = ["/etc/passwd", "/etc/group"].map(|path| read(path).unwrap_or_default());
        let listed = |fields: &Vec<&str>| fields.len() > 5 && fields[2].parse() == Ok(id);
        if let Some(other) =
            records(&users).find(|it| wanted.is_some() && it[0] == account.name && !listed(it))
        {
            let other = other.get(2).unwrap_or(&"").escape_debug();
            return Err(format!(
                "the root's /etc/passwd gives {} the id {other}, not {id}: use that id",
                account.name
            ));
        }
        if let Some(fields) = records(&users).find(listed) {
            account.user.ids.group = fields[3].parse().unwrap_or(id);
            fields[5].clone_into(&mut account.home);
            let is_member =
                |group: &Vec<&str>| group.get(3).is_some_and(|it| it.split(',').any(|it| it == fields[0]));
            account.user.groups =
                records(&groups).filter(is_member).filter_map(|it| it[2].parse().ok()).collect();
        }
        if let Some(group) = service.group {
            account.user.ids.group = group;
            account.user.groups.clear();
        }
        account.user.groups.extend(&service.added_groups);
        account.user.groups.sort_unstable();
        account.user.groups.dedup();
        Ok(account)
    }
}

fn records(text: &str) -> impl Iterator<Item = Vec<&str>> {
    text.lines().map(|line| line.split(':').collect())
}

fn check(name: &str, id: u32) -> Result<(), String> {
    let is_portable = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
    if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !name.chars().all(is_portable) {
        return Err(format!(
            "{name:?} cannot be a user name: use 1 to {NAME_BYTES_MAX} letters, digits, dots, hyphens or underscores"
        ));
    }
    // System calls take the last id for "no change".
    if (name == "root") != (id == 0) || id == u32::MAX {
        return Err(format!(
            "a program cannot run as {name} with the id {id}: use root and 0, or an ordinary user"
        ));
    }
    Ok(())
}

const NAME_BYTES_MAX: usize = 32;
