//! Follows the lists of children that Linux keeps for each thread in /proc.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use rustix::process::Pid;

use super::proc_files;

/// The most lists that one search reads. A job may have thousands of threads, or start processes
/// faster than they are found.
const MAX_LISTS: usize = 2_000;

/// The processes below `root`, each with its parent. Returns `None` if the kernel keeps no lists,
/// or if there are too many.
///
/// A process that /proc hides is in its parent's list, but its own lists cannot be read.
pub fn descendants(root: Pid) -> Option<HashMap<Pid, Pid>> {
    if !Path::new("/proc/thread-self/children").exists() {
        return None;
    }
    let mut found = HashMap::new();
    let mut last_read: HashMap<Pid, Vec<Pid>> = HashMap::new();
    let mut lists_left = MAX_LISTS;
    let mut parents = vec![root];
    while let Some(parent) = parents.pop() {
        let lists = lists_of(parent);
        lists_left = lists_left.checked_sub(lists.len())?;
        // Read the first thread's list last, because it inherits the children of a thread that
        // exits.
        let children: Vec<_> = lists.iter().rev().flat_map(|list| read(list)).collect();
        let before = last_read.entry(parent).or_default();
        if children == *before {
            continue;
        }
        // Visit the parent again after its children, until they stay the same. When a child exits,
        // the list can skip another one, and the parent may adopt orphans.
        parents.push(parent);
        for &child in &children {
            if let Some(known_parent) = found.get_mut(&child) {
                *known_parent = parent;
            } else if !is_thread(child) {
                parents.push(child);
                found.insert(child, parent);
            }
        }
        *before = children;
    }
    Some(found)
}

fn lists_of(process: Pid) -> Vec<PathBuf> {
    let threads = proc_files::list(&format!("/proc/{process}/task"));
    threads.iter().map(|thread| thread.join("children")).collect()
}

/// The ids in a list. A thread that has exited has none.
fn read(list: &Path) -> Vec<Pid> {
    let text = proc_files::text(list);
    text.split_whitespace().filter_map(|id| Pid::from_raw(id.parse().ok()?)).collect()
}

/// Whether the id belongs to a further thread of a process. gVisor lists those too, so the process
/// would get a signal twice.
fn is_thread(id: Pid) -> bool {
    let status = proc_files::text(format!("/proc/{id}/status"));
    let process = status.lines().find_map(|line| line.strip_prefix("Tgid:"));
    process.is_some_and(|process| process.trim() != id.to_string())
}
