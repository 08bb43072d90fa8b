//! The content of a disk with a volatile write cache.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_sim::Random;

const BLOCK_BYTES: usize = 4096;
const SECTOR_BYTES: usize = 512;
static ZEROS: [u8; BLOCK_BYTES] = [0; BLOCK_BYTES];

type Block = Arc<[u8]>;

/// Blocks by number. Those that were never written are zeros.
#[derive(Default)]
pub(super) struct Medium {
    durable: BTreeMap<usize, Block>,
    /// The newest content of the blocks that were written since the last flush.
    cache: BTreeMap<usize, Block>,
    /// Every write since the last flush, in order.
    unflushed: Vec<(usize, Block)>,
    /// The power is off. Reads and writes still work, so that the kernel can unmount the file
    /// system, but nothing more becomes durable.
    is_off: bool,
    pub(super) ignores_flushes: bool,
}

impl Medium {
    fn block(&self, number: usize) -> &[u8] {
        let stored = self
            .cache
            .get(&number)
            .or_else(|| self.durable.get(&number));
        stored.map_or(&ZEROS, |block| block)
    }

    pub(super) fn read(&self, position: usize, length: usize) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(length);
        while bytes.len() < length {
            let at = position + bytes.len();
            let rest = &self.block(at / BLOCK_BYTES)[at % BLOCK_BYTES..];
            bytes.extend_from_slice(&rest[..rest.len().min(length - bytes.len())]);
        }
        bytes
    }

    pub(super) fn write(&mut self, mut position: usize, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let (number, start) = (position / BLOCK_BYTES, position % BLOCK_BYTES);
            let (part, rest) = bytes.split_at(bytes.len().min(BLOCK_BYTES - start));
            let old = self.block(number);
            if old[start..][..part.len()] != *part {
                let block = Block::from([&old[..start], part, &old[start + part.len()..]].concat());
                self.unflushed.push((number, Arc::clone(&block)));
                self.cache.insert(number, block);
            }
            (position, bytes) = (position + part.len(), rest);
        }
    }

    pub(super) fn flush(&mut self) {
        if !self.is_off && !self.ignores_flushes {
            self.durable.extend(std::mem::take(&mut self.cache));
            self.unflushed.clear();
        }
    }

    pub(super) fn unflushed_blocks(&self) -> usize {
        self.unflushed.len()
    }

    /// Cuts the power. Each unflushed write is dropped, kept, or torn between its sectors.
    pub(super) fn cut(&mut self, random: &mut Random) {
        self.is_off = true;
        // A part of what several flushes should have ordered would ruin the file system itself.
        let kept_percent = if self.ignores_flushes {
            0
        } else {
            *random.pick(&[0, 30, 60, 90]).unwrap()
        };
        for (number, new) in std::mem::take(&mut self.unflushed) {
            if !random.percent(kept_percent) {
                continue;
            }
            let is_torn = random.percent(25);
            let mut block = self
                .durable
                .get(&number)
                .map_or(&ZEROS[..], |old| old)
                .to_vec();
            for (old, new) in block.chunks_mut(SECTOR_BYTES).zip(new.chunks(SECTOR_BYTES)) {
                if !is_torn || random.percent(50) {
                    old.copy_from_slice(new);
                }
            }
            self.durable.insert(number, block.into());
        }
    }

    /// Restores the power if it was cut, with an empty cache.
    pub(super) fn power_on(&mut self) {
        if std::mem::take(&mut self.is_off) {
            self.cache.clear();
            self.unflushed.clear();
        }
    }
}
