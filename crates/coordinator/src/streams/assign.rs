//! Who is to have which task.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{Task, TaskOffsets, Tasks};
use crate::MemberId;

/// Who can assign, by Kafka's name.
pub const ASSIGNOR: &str = "sticky";

/// A member, as the assignor sees it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Worker {
    /// Its process: copies of a state go to several.
    pub(crate) process: Arc<str>,
    /// What it was to have before.
    pub(crate) target: Tasks,
    /// How far the states on its disk are.
    pub(crate) offsets: TaskOffsets,
}

/// The targets of all members: active tasks as evenly as can be, where they were or where their state is; then copies of states in
/// other processes, as many as are wanted and possible.
pub(crate) fn assign(
    workers: &BTreeMap<MemberId, Worker>,
    subtopologies: &BTreeMap<Arc<str>, (i32, bool)>,
    copies: usize,
) -> BTreeMap<MemberId, Tasks> {
    let tasks = |is_wanted: fn(bool) -> bool| -> Vec<Task> {
        let wanted = subtopologies.iter().filter(|(_, (_, of))| is_wanted(*of));
        wanted
            .flat_map(|(id, (count, _))| (0..*count).map(|partition| (Arc::clone(id), partition)))
            .collect()
    };
    let stateful = tasks(|is_stateful| is_stateful);
    let mut board = Board::of(workers);
    if workers.is_empty() {
        return board.targets;
    }
    board.place_active(tasks(|_| true));
    for task in stateful {
        for _ in 0..copies {
            let Some(member) = board.best_for_copy(&task) else {
                break;
            };
            board.add(&member, &task, false);
        }
    }
    board.targets
}

/// What is placed so far.
struct Board<'w> {
    workers: &'w BTreeMap<MemberId, Worker>,
    targets: BTreeMap<MemberId, Tasks>,
    /// Tasks of each member.
    loads: BTreeMap<&'w MemberId, usize>,
    /// Each process's members, and its tasks.
    processes: BTreeMap<&'w str, (usize, BTreeSet<Task>)>,
}

impl<'w> Board<'w> {
    fn of(workers: &'w BTreeMap<MemberId, Worker>) -> Self {
        let mut processes: BTreeMap<&str, (usize, BTreeSet<Task>)> = BTreeMap::new();
        for worker in workers.values() {
            processes.entry(&worker.process).or_default().0 += 1;
        }
        let targets = workers.keys().map(|id| (id.clone(), Tasks::default()));
        Self {
            workers,
            targets: targets.collect(),
            loads: workers.keys().map(|id| (id, 0)).collect(),
            processes,
        }
    }

    fn add(&mut self, member: &MemberId, task: &Task, is_active: bool) {
        if let Some(target) = self.targets.get_mut(member) {
            let place = if is_active {
                &mut target.active
            } else {
                &mut target.standby
            };
            place.insert(task.clone());
        }
        if let Some(load) = self.loads.get_mut(member) {
            *load += 1;
        }
        let process = self.workers.get(member).map(|worker| &*worker.process);
        if let Some((_, tasks)) = process.and_then(|process| self.processes.get_mut(process)) {
            tasks.insert(task.clone());
        }
    }

    /// How busy a member's process is, a thousandth of a task for each of its members at a time, and then the member.
    fn load(&self, member: &MemberId) -> (usize, usize) {
        let process = self.workers.get(member).map(|worker| &*worker.process);
        let process = process.and_then(|process| self.processes.get(process));
        let of_process = process.map_or(0, |(members, tasks)| tasks.len() * 1_000 / members);
        (of_process, self.loads.get(member).copied().unwrap_or(0))
    }

    /// No member gets two tasks more than another: those who had a task keep it, else those who have its state, the most complete
    /// first, and what is left goes to whom has least.
    fn place_active(&mut self, mut tasks: Vec<Task>) {
        let mut room = Room::of(tasks.len(), self.workers.len());
        let mut owners: BTreeMap<&Task, &MemberId> = BTreeMap::new();
        let mut states: BTreeMap<&Task, Vec<(Reverse<i64>, &MemberId)>> = BTreeMap::new();
        for (id, worker) in self.workers {
            owners.extend(worker.target.active.iter().map(|task| (task, id)));
            let copies = worker.target.standby.iter();
            // A copy that is being kept is worth more than what an earlier life left on the disk.
            for task in copies {
                states
                    .entry(task)
                    .or_default()
                    .push((Reverse(i64::MAX), id));
            }
            for (task, offset) in &worker.offsets {
                states.entry(task).or_default().push((Reverse(*offset), id));
            }
        }
        tasks.retain(|task| {
            let owner = owners
                .get(task)
                .filter(|owner| room.is_left(self.loads[**owner]));
            let Some(owner) = owner else { return true };
            room.take(self.loads[*owner]);
            self.add(owner, task, true);
            false
        });
        tasks.retain(|task| {
            let mut candidates = states.get(task).cloned().unwrap_or_default();
            candidates.sort();
            let has_room = |(_, id): &&(Reverse<i64>, &MemberId)| room.is_left(self.loads[*id]);
            let Some((_, chosen)) = candidates.iter().find(has_room) else {
                return true;
            };
            room.take(self.loads[*chosen]);
            self.add(chosen, task, true);
            false
        });
        for task in tasks {
            let open = self
                .workers
                .keys()
                .filter(|id| room.is_left(self.loads[*id]));
            let least = open.min_by_key(|id| self.load(id));
            let least = least.expect("there is room for as many tasks as there are");
            room.take(self.loads[least]);
            self.add(least, &task, true);
        }
    }

    /// Who is to keep a copy: somebody in a process that does not have the task, who had it or its state if that makes nobody much
    /// busier than others.
    fn best_for_copy(&self, task: &Task) -> Option<MemberId> {
        let has_it = |process: &str| {
            let process = self.processes.get(process);
            process.is_some_and(|(_, tasks)| tasks.contains(task))
        };
        let open = self.workers.iter().filter(|(_, of)| !has_it(&of.process));
        let open: Vec<(&MemberId, &Worker)> = open.collect();
        let least = open.iter().map(|(id, _)| self.load(id)).min()?;
        let knows = |worker: &Worker| worker.target.has(task) || worker.offsets.contains_key(task);
        let known = open.iter().filter(|(_, worker)| knows(worker));
        let known = known.filter(|(id, _)| self.load(id).1 <= least.1 + 1);
        let known = known.min_by_key(|(id, _)| self.load(id));
        let chosen = known.or_else(|| open.iter().min_by_key(|(id, _)| self.load(id)))?;
        Some(chosen.0.clone())
    }
}

/// How many tasks members may have, if all are to have the same or one more.
struct Room {
    each: usize,
    /// Members that may have one more.
    larger: usize,
}

impl Room {
    fn of(tasks: usize, members: usize) -> Self {
        Self {
            each: tasks / members,
            larger: tasks % members,
        }
    }

    fn is_left(&self, has: usize) -> bool {
        has < self.each || has == self.each && self.larger > 0
    }

    fn take(&mut self, has: usize) {
        if has == self.each {
            self.larger -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn task(subtopology: &str, partition: i32) -> Task {
        (subtopology.into(), partition)
    }

    #[test]
    fn what_stands_well_stays_and_states_are_found_again() {
        let subtopologies = BTreeMap::from([("0".into(), (4, true))]);
        let worker = |process: &str| Worker {
            process: process.into(),
            ..Worker::default()
        };
        let mut workers = BTreeMap::from([("a".into(), worker("p")), ("b".into(), worker("q"))]);
        let before = assign(&workers, &subtopologies, 0);
        for (id, target) in &before {
            workers.get_mut(id).unwrap().target = target.clone();
        }
        assert_eq!(assign(&workers, &subtopologies, 0), before);
        // One comes back under another name, with its disk.
        let lost = workers.remove("b").unwrap().target.active;
        let offsets = lost.iter().map(|task| (task.clone(), 5)).collect();
        let back = Worker {
            offsets,
            ..worker("r")
        };
        workers.insert("d".into(), worker("s"));
        workers.insert("c".into(), back);
        workers.remove("d");
        let after = assign(&workers, &subtopologies, 0);
        assert_eq!(after["c"].active, lost);
    }

    /// Every task is active once; nobody has two more than another; copies are where the task is not, and as many as can be.
    #[test]
    fn any_group_is_served_evenly() {
        let mut seed = 7_u64;
        let mut roll = |sides: usize| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            usize::try_from(seed >> 33).unwrap() % sides
        };
        for _ in 0..300 {
            let subtopologies: BTreeMap<Arc<str>, (i32, bool)> = ["0", "1", "2"]
                .into_iter()
                .map(|id| (id.into(), (i32::try_from(roll(9)).unwrap(), roll(2) == 0)))
                .collect();
            let mut workers: BTreeMap<MemberId, Worker> = BTreeMap::new();
            let copies = roll(3);
            for round in 0..4 {
                // Some come, some go, some left something on a disk.
                workers.retain(|_, _| roll(4) > 0);
                for name in 0..=roll(3) {
                    let offsets = [(task("1", 2), 9), (task("0", 1), 4)];
                    let worker = Worker {
                        process: roll(4).to_string().into(),
                        target: Tasks::default(),
                        offsets: offsets.into_iter().filter(|_| roll(3) == 0).collect(),
                    };
                    workers.insert(format!("{round}-{name}").into(), worker);
                }
                let targets = assign(&workers, &subtopologies, copies);
                let active = targets.values().map(|of| of.active.len());
                assert!(active.clone().max().unwrap() <= active.min().unwrap() + 1);
                let processes: BTreeSet<&Arc<str>> =
                    workers.values().map(|of| &of.process).collect();
                for (id, (count, is_stateful)) in &subtopologies {
                    for partition in 0..*count {
                        let task = (Arc::clone(id), partition);
                        let has = |kind: fn(&Tasks) -> &BTreeSet<Task>| -> Vec<&Arc<str>> {
                            let owners = targets.iter().filter(|(_, of)| kind(of).contains(&task));
                            owners.map(|(id, _)| &workers[id].process).collect()
                        };
                        let (active, standby) = (has(|of| &of.active), has(|of| &of.standby));
                        assert_eq!(active.len(), 1);
                        let wanted = if *is_stateful { copies } else { 0 };
                        assert_eq!(standby.len(), wanted.min(processes.len() - 1));
                        let places: BTreeSet<_> = active.iter().chain(&standby).collect();
                        assert_eq!(places.len(), 1 + standby.len());
                    }
                }
                for (id, target) in targets {
                    workers.get_mut(&id).unwrap().target = target;
                }
            }
        }
    }
}
