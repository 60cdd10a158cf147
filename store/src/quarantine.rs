//! Sets damaged files aside: they are renamed to a free name that ends in `.bad`, so that earlier ones stay too.

use std::io;

use crate::disk::Disk;
use crate::meta::join;

/// A free path in `dir` that begins with `stem` and ends in `.bad`.
pub(crate) fn free_path(disk: &dyn Disk, dir: &str, stem: &str) -> io::Result<String> {
    let taken = disk.list(dir)?;
    let mut names = std::iter::once(format!("{stem}.bad")).chain((2..).map(|n| format!("{stem}-{n}.bad")));
    let free = names.find(|name| !taken.contains(name));
    Ok(join(dir, &free.unwrap_or_default())) // the names never run out
}

/// Renames `dir/name` durably to a free name that ends in `.bad`, and returns the new path.
pub(crate) fn set_aside(disk: &dyn Disk, dir: &str, name: &str) -> io::Result<String> {
    let aside = free_path(disk, dir, name)?;
    disk.rename(&join(dir, name), &aside)?;
    disk.sync_dir(dir)?;
    Ok(aside)
}
