//! An in-memory disk that distinguishes visible from durable state.
//!
//! [`SimulatedDisk::power_cut`] returns the state after a power cut: synced bytes and names
//! survive, and each other sector and directory change is kept or lost independently.
//! [`SimulatedDisk::killed`] returns the state after `kill -9`, in which nothing is lost.

use super::{Disk, DiskFile};
use quorate_random::Random;
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Condvar, Mutex, MutexGuard};

/// Sector size. It is small so that the small segments of tests span many sectors.
const SECTOR_BYTES: usize = 32;

#[derive(Debug, Clone, Default)]
pub(crate) struct SimulatedDisk {
    shared: Arc<(Mutex<State>, Condvar)>,
}

#[derive(Debug, Default, Clone)]
struct State {
    inodes: Vec<Inode>,
    names: BTreeMap<String, usize>,
    durable_names: BTreeMap<String, usize>,
    name_changes: Vec<NameChange>,
    /// Operations that change the disk, so far.
    operations: u64,
    fault: Option<Fault>,
    syncs: u64,
    hold_syncs: bool,
    /// Syncs that are held right now.
    held_syncs: u64,
    /// The error number of a simulated resource shortage.
    shortage: Option<i32>,
}

#[derive(Debug, Default, Clone)]
struct Inode {
    live: Vec<u8>,
    durable: Vec<u8>,
    unsynced: Vec<(usize, Vec<u8>)>,
}

#[derive(Debug, Clone)]
enum NameChange {
    Add(String, usize),
    Rename(String, String),
    Remove(String),
}

#[derive(Debug, Clone, Copy)]
struct Fault {
    at: u64,
    /// Whether everything later fails too.
    is_permanent: bool,
    /// The error's number, if it has one.
    code: Option<i32>,
}

impl State {
    fn change(&mut self) -> io::Result<()> {
        self.operations += 1;
        match self.fault {
            Some(Fault {
                at,
                is_permanent,
                code,
            }) if self.operations == at || (is_permanent && self.operations > at) => Err(code
                .map_or_else(
                    || io::Error::other("injected"),
                    io::Error::from_raw_os_error,
                )),
            _ => Ok(()),
        }
    }

    fn apply(names: &mut BTreeMap<String, usize>, change: &NameChange) {
        match change {
            NameChange::Add(name, inode) => {
                names.insert(name.clone(), *inode);
            }
            NameChange::Rename(from, to) => {
                if let Some(inode) = names.remove(from) {
                    names.insert(to.clone(), inode);
                }
            }
            NameChange::Remove(name) => {
                names.remove(name);
            }
        }
    }

    fn change_name(&mut self, change: NameChange) {
        Self::apply(&mut self.names, &change);
        self.name_changes.push(change);
    }

    fn inode(&self, name: &str) -> io::Result<usize> {
        self.names
            .get(name)
            .copied()
            .ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

impl SimulatedDisk {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.shared.0.lock().unwrap()
    }

    fn from_state(state: State) -> Self {
        Self {
            shared: Arc::new((Mutex::new(state), Condvar::new())),
        }
    }

    pub(crate) fn operations(&self) -> u64 {
        self.lock().operations
    }

    /// Returns the number of file syncs so far.
    pub(crate) fn syncs(&self) -> u64 {
        self.lock().syncs
    }

    /// Fails operation number `at`, and all later ones if `is_permanent`.
    pub(crate) fn fail_at(&self, at: u64, is_permanent: bool) {
        let code = None;
        self.lock().fault = Some(Fault {
            at,
            is_permanent,
            code,
        });
    }

    /// Fails only operation number `at`, with the error number `code`.
    pub(crate) fn fail_once_with(&self, at: u64, code: i32) {
        self.lock().fault = Some(Fault {
            at,
            is_permanent: false,
            code: Some(code),
        });
    }

    /// Simulates a resource shortage with the error number `code`. Creating files fails, and so
    /// does opening them unless the error is `ENOSPC`.
    pub(crate) fn set_shortage(&self, code: Option<i32>) {
        self.lock().shortage = code;
    }

    /// While held, no sync of a file returns.
    pub(crate) fn hold_syncs(&self, hold: bool) {
        self.lock().hold_syncs = hold;
        self.shared.1.notify_all();
    }

    /// Waits until a thread is blocked in a sync.
    pub(crate) fn wait_for_held_sync(&self) {
        let mut state = self.lock();
        while state.held_syncs == 0 {
            state = self.shared.1.wait(state).unwrap();
        }
    }

    /// Waits until `count` file syncs have completed.
    pub(crate) fn wait_for_syncs(&self, count: u64) {
        let mut state = self.lock();
        while state.syncs < count {
            state = self.shared.1.wait(state).unwrap();
        }
    }

    /// Returns the visible file names.
    pub(crate) fn names(&self) -> Vec<String> {
        self.lock().names.keys().cloned().collect()
    }

    /// Returns a file's visible content.
    pub(crate) fn content(&self, name: &str) -> Vec<u8> {
        let state = self.lock();
        let inode = state.inode(name).unwrap();
        state.inodes[inode].live.clone()
    }

    /// Replaces a file's content, bypassing the log.
    pub(crate) fn set_content(&self, name: &str, bytes: &[u8]) {
        let mut state = self.lock();
        let inode = state.inode(name).unwrap();
        state.inodes[inode].live = bytes.to_vec();
        state.inodes[inode].durable = bytes.to_vec();
        state.inodes[inode].unsynced.clear();
    }

    /// Removes a file, bypassing the log.
    pub(crate) fn remove_file(&self, name: &str) {
        let mut state = self.lock();
        state.names.remove(name).unwrap();
        state.durable_names.remove(name);
    }

    /// Returns the disk's state after the process is killed.
    pub(crate) fn killed(&self) -> Self {
        let mut state = self.lock().clone();
        (state.operations, state.syncs, state.fault) = (0, 0, None);
        (state.hold_syncs, state.shortage) = (false, None);
        Self::from_state(state)
    }

    /// Returns the disk's state after a power cut. Each unsynced sector and name survives with
    /// probability `kept_in_4` / 4.
    pub(crate) fn power_cut(&self, rng: &mut Random, kept_in_4: u64) -> Self {
        let state = self.lock();
        let mut after = State {
            durable_names: state.durable_names.clone(),
            ..State::default()
        };
        for change in &state.name_changes {
            if rng.below(4) < kept_in_4 {
                State::apply(&mut after.durable_names, change);
            }
        }
        for inode in &state.inodes {
            let mut bytes = inode.durable.clone();
            for (offset, written) in &inode.unsynced {
                let mut at = 0;
                while at < written.len() {
                    let sector_end = ((offset + at) / SECTOR_BYTES + 1) * SECTOR_BYTES - offset;
                    let end = sector_end.min(written.len());
                    if rng.below(4) < kept_in_4 {
                        put(&mut bytes, offset + at, &written[at..end]);
                    }
                    at = end;
                }
            }
            after.inodes.push(Inode {
                live: bytes.clone(),
                durable: bytes,
                unsynced: Vec::new(),
            });
        }
        after.names = after.durable_names.clone();
        Self::from_state(after)
    }
}

fn put(bytes: &mut Vec<u8>, offset: usize, written: &[u8]) {
    let end = offset + written.len();
    if bytes.len() < end {
        bytes.resize(end, 0);
    }
    bytes[offset..end].copy_from_slice(written);
}

#[derive(Debug)]
struct SimulatedFile {
    disk: SimulatedDisk,
    inode: usize,
}

impl Disk for SimulatedDisk {
    fn list(&self) -> io::Result<Vec<(String, u64)>> {
        let state = self.lock();
        let bytes = |inode: usize| state.inodes[inode].live.len() as u64;
        Ok(state
            .names
            .iter()
            .map(|(name, inode)| (name.clone(), bytes(*inode)))
            .collect())
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let mut state = self.lock();
        state.change()?;
        if let Some(code) = state.shortage {
            return Err(io::Error::from_raw_os_error(code));
        }
        if state.names.contains_key(name) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        let inode = state.inodes.len();
        state.inodes.push(Inode::default());
        state.change_name(NameChange::Add(name.to_owned(), inode));
        Ok(Box::new(SimulatedFile {
            disk: self.clone(),
            inode,
        }))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let state = self.lock();
        if let Some(code) = state.shortage.filter(|code| *code != libc::ENOSPC) {
            return Err(io::Error::from_raw_os_error(code));
        }
        let inode = state.inode(name)?;
        Ok(Box::new(SimulatedFile {
            disk: self.clone(),
            inode,
        }))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut state = self.lock();
        state.change()?;
        state.inode(from)?;
        assert!(
            !state.names.contains_key(to),
            "the log never renames over a file"
        );
        state.change_name(NameChange::Rename(from.to_owned(), to.to_owned()));
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let mut state = self.lock();
        state.change()?;
        state.inode(name)?;
        state.change_name(NameChange::Remove(name.to_owned()));
        Ok(())
    }

    fn sync_directory(&self) -> io::Result<()> {
        let mut state = self.lock();
        state.change()?;
        state.durable_names = state.names.clone();
        state.name_changes.clear();
        Ok(())
    }
}

impl DiskFile for SimulatedFile {
    fn read(&self) -> io::Result<Vec<u8>> {
        Ok(self.disk.lock().inodes[self.inode].live.clone())
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut state = self.disk.lock();
        state.change()?;
        let inode = &mut state.inodes[self.inode];
        put(&mut inode.live, offset as usize, bytes);
        inode.unsynced.push((offset as usize, bytes.to_vec()));
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        let mut state = self.disk.lock();
        if state.hold_syncs {
            state.held_syncs += 1;
            self.disk.shared.1.notify_all();
            while state.hold_syncs {
                state = self.disk.shared.1.wait(state).unwrap();
            }
            state.held_syncs -= 1;
        }
        let synced = state.change();
        // As on Linux, a failed sync leaves the bytes readable, and no later sync writes them.
        let unsynced = std::mem::take(&mut state.inodes[self.inode].unsynced);
        synced?;
        state.syncs += 1;
        self.disk.shared.1.notify_all();
        for (offset, bytes) in unsynced {
            put(&mut state.inodes[self.inode].durable, offset, &bytes);
        }
        Ok(())
    }
}
