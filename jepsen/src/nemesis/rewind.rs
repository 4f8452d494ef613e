//! Rolls the disks of the primary's site back to an older snapshot, as snapshots of virtual machines do. Its secondaries have more than the
//! primary then.

use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::core::Value;
use crate::world::cluster::{Cluster, LONG};
use crate::world::node::Node;
use crate::world::replicate::until;

use super::context::{Context, Installed};
use super::role::ends;

/// Takes a snapshot of all disks. At the end of the fault, all nodes are killed and continue with the snapshot.
///
/// # Errors
/// If the disks cannot be copied.
pub fn roll_back(context: &Context) -> Result<Installed, String> {
    let (primary, _) = ends(context)?;
    let since = context.elapsed();
    copy_disks(primary)?;
    Ok(Installed::new(primary.name.clone(), move |context| {
        let (primary, secondary) = ends(context)?;
        context.destroy(primary, secondary, since)?;
        restore_disks(primary)?;
        return_with_less(context, primary, secondary)
    }))
}

/// Takes a snapshot of the disks of a running cluster.
pub(crate) fn copy_disks(cluster: &Cluster) -> Result<(), String> {
    // A snapshot shows one point in time: no node may write during the copy.
    cluster.nodes.iter().for_each(Node::pause);
    let copied = cluster.nodes.iter().try_for_each(|node| copy_contents(&node.data, &snapshot_of(node)));
    cluster.nodes.iter().for_each(Node::resume);
    copied.map_err(|error| format!("copy the disks of {}: {error}", cluster.name))
}

/// Replaces the disks of a stopped cluster with their snapshot.
pub(crate) fn restore_disks(cluster: &Cluster) -> Result<(), String> {
    for node in &cluster.nodes {
        let restored = erase_contents(&node.data).and_then(|()| copy_contents(&snapshot_of(node), &node.data));
        restored
            .and_then(|()| fs::remove_dir_all(snapshot_of(node)))
            .map_err(|error| format!("{}: restore the disk: {error}", node.name))?;
    }
    Ok(())
}

/// Starts the nodes of a primary that lacks writes, and waits until `secondary` follows it again.
pub(super) fn return_with_less(context: &Context, primary: &Cluster, secondary: &Cluster) -> Result<Value, String> {
    let names: Vec<String> = primary.nodes.iter().map(|node| node.name.clone()).collect();
    context.revive(&names)?;
    until("the primary has an active node", LONG, || primary.active().is_some())?;
    until("the secondary streams", LONG, || secondary.replication()["state"] == "stream-wals")?;
    Ok(Value::text(primary.name.clone()))
}

fn snapshot_of(node: &Node) -> PathBuf {
    node.data.with_file_name("snapshot")
}

/// Removes everything in `folder`, which may be a mount.
pub(crate) fn erase_contents(folder: &Path) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() { fs::remove_dir_all(path)? } else { fs::remove_file(path)? }
    }
    Ok(())
}

/// Copies files and folders. Sockets belong to the process that created them.
fn copy_contents(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (kind, target) = (entry.file_type()?, to.join(entry.file_name()));
        if kind.is_dir() {
            copy_contents(&entry.path(), &target)?;
        } else if kind.is_file() {
            fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}
