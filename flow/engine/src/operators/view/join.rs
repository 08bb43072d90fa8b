//! The join of a view. Entries `side, row` hold the row's copies and, under a condition, its matches.
//!
//! A row with many partners is postponed, so that changes which cancel never meet them. Its task is
//! the name of its entry. It then meets them in steps, between which the task is a [`Probe`].

use flow_model::{Kind, Row, Value, codec};
use flow_plan::Join;

use super::STEP_ROWS;
use crate::operators::join::{alone, has_null_key, joined, tracks};
use crate::operators::{Logic, Result, Scope, Turn};
use crate::state::{Bytes, decode, decode_int, ints};

/// The operator of a view's join.
pub(super) struct ViewJoin {
    join: Join,
    /// Whether all rows of an input are postponed.
    waits: [bool; 2],
    /// The start of the names of each side.
    lists: [Vec<u8>; 2],
}

/// The addition or the retraction of one row, on its way through the other side.
struct Probe<'a> {
    name: &'a [u8],
    values: &'a [Value],
    weight: i64,
    /// The name of the next partner, and how many of its copies are done.
    next: (&'a [u8], i64),
    matches: i64,
}

/// A stored row of the other side.
struct Partner {
    name: Bytes,
    copies: i64,
    matches: i64,
}

impl Probe<'_> {
    fn side(&self) -> usize {
        decode_int(self.name) as usize
    }
}

impl ViewJoin {
    pub(super) fn new(join: Join, waits: [bool; 2]) -> Self {
        Self {
            join,
            waits,
            lists: [0, 1].map(|side| ints(&[side])),
        }
    }

    fn begin<'a>(&'a self, name: &'a [u8], values: &'a [Value], weight: i64) -> Probe<'a> {
        let next = (&self.lists[1 - decode_int(name) as usize][..], 0);
        Probe {
            name,
            values,
            weight,
            next,
            matches: 0,
        }
    }

    /// Whether the row is the first or the last of its side, and so decides whether the rows of the
    /// other side are matched.
    fn decides_matches(&self, scope: &mut Scope, probe: &Probe<'_>) -> Result<bool> {
        if self.join.condition.is_some() || !tracks(&self.join, 1 - probe.side()) {
            return Ok(false);
        }
        let own = &self.lists[probe.side()];
        let copies = scope.leading([own, own], 2)?.map(|it| decode_int(it.1));
        Ok(copies.sum::<i64>() == i64::from(probe.weight < 0))
    }

    /// Takes a row one step further. If it `must_finish` and cannot, nothing happens and the result
    /// is false.
    fn step(&self, scope: &mut Scope, mut probe: Probe<'_>, must_finish: bool) -> Result<bool> {
        let (side, decides) = (probe.side(), self.decides_matches(scope, &probe)?);
        let (list, mut partners) = (&self.lists[1 - side], Vec::new());
        if self.join.kind.pairs() || self.join.condition.is_some() || decides {
            for (name, mut counts) in scope.leading([probe.next.0, list], STEP_ROWS + 1)? {
                let [copies, matches] = [(); 2].map(|()| codec::take_int(&mut counts).unwrap_or(0));
                let name = Bytes::from_slice(name);
                partners.push(Partner {
                    name,
                    copies,
                    matches,
                });
            }
        } else {
            probe.matches = scope.leading([list, list], 1)?.count() as i64;
        }
        if must_finish {
            let rows = partners.iter().map(|it| it.copies as usize).sum::<usize>();
            if rows > STEP_ROWS {
                return Ok(false);
            }
            scope.allowance = scope.allowance.saturating_sub(rows);
        }

        let mut room = STEP_ROWS as i64;
        for partner in &partners {
            let mut done = std::mem::take(&mut probe.next.1);
            if room > 0 {
                let emitted = scope.output.len();
                done = self.meet(scope, &mut probe, partner, (done, room), decides)?;
                room -= if scope.output.len() > emitted {
                    done
                } else {
                    1
                };
            }
            if done < partner.copies {
                let [name, next] = [probe.name, &partner.name].map(|it| Value::Bytes(it.into()));
                let task = codec::to_bytes(&[name, next, done.into(), probe.matches.into()]);
                scope.postpone(Turn::Next, &task, probe.weight);
                return Ok(true);
            }
        }

        alone(
            &self.join,
            scope,
            side,
            probe.matches > 0,
            probe.weight > 0,
            probe.values,
        );
        match copies(scope, probe.name)? + probe.weight {
            0 => scope.remove(probe.name)?,
            copies => scope.put(probe.name, &[copies.into(), probe.matches.into()])?,
        }
        Ok(true)
    }

    /// Emits the results for up to `room` copies of a partner, after those that are `done`. Returns
    /// how many are done then.
    fn meet(
        &self,
        scope: &mut Scope,
        probe: &mut Probe<'_>,
        partner: &Partner,
        (done, room): (i64, i64),
        decides: bool,
    ) -> Result<i64> {
        let (join, side, adds) = (&self.join, probe.side(), probe.weight > 0);
        let other = decode(&partner.name[self.lists[1 - side].len()..]);
        let values = joined(join, scope, side, probe.values, &other).unwrap_or_else(|cause| {
            scope.errors.push((cause, probe.weight * partner.copies));
            None
        });
        let Some(values) = values else {
            return Ok(partner.copies);
        };
        let counts = join.condition.is_some() && tracks(join, 1 - side);
        let flips = decides || (counts && partner.matches == i64::from(!adds));
        let mut count = partner.copies - done;
        if flips || join.kind.pairs() {
            count = count.min(room);
            for values in std::iter::repeat_n(values, count as usize) {
                if flips {
                    alone(join, scope, 1 - side, !adds, false, &other);
                    alone(join, scope, 1 - side, adds, true, &other);
                }
                if join.kind.pairs() {
                    scope.emit(if adds { Kind::Insert } else { Kind::Delete }, values);
                }
            }
        }
        probe.matches += count;
        if counts && done + count == partner.copies {
            let matches = partner.matches + probe.weight;
            scope.put(&partner.name, &[partner.copies.into(), matches.into()])?;
        }
        Ok(done + count)
    }
}

fn copies(scope: &mut Scope, name: &[u8]) -> Result<i64> {
    Ok(scope.sorted.get(&scope.key, name)?.map_or(0, decode_int))
}

impl Logic for ViewJoin {
    fn on_row(&self, scope: &mut Scope, side: usize, row: Row) -> Result {
        if has_null_key(scope) {
            alone(&self.join, scope, side, false, row.kind.adds(), &row.values);
            return Ok(());
        }
        let (mut name, weight) = (std::mem::take(&mut scope.name), row.kind.weight());
        name.clone_from(&self.lists[side]);
        codec::put_all(&mut name, &row.values);
        // The retraction of a row that is not stored cancels its postponed addition.
        let is_done = !self.waits[side]
            && scope.allowance > 0
            && (weight > 0 || copies(scope, &name)? > 0)
            && self.step(scope, self.begin(&name, &row.values, weight), true)?;
        if !is_done {
            scope.postpone(Turn::Later, &name, weight);
        }
        scope.name = name;
        Ok(())
    }

    fn resume(&self, scope: &mut Scope, task: &[u8], count: i64) -> Result {
        let (parts, weight) = (decode(task), count.signum());
        if let [Value::Bytes(name), next, done, matches] = &parts[..] {
            let values = decode(name);
            let probe = Probe {
                next: (next.as_bytes(), done.as_int()),
                matches: matches.as_int(),
                ..self.begin(name, &values[1..], weight)
            };
            self.step(scope, probe, false)?;
        } else if weight > 0 || copies(scope, task)? > 0 {
            self.step(scope, self.begin(task, &parts[1..], weight), false)?;
            if count != weight {
                scope.postpone(Turn::Later, task, count - weight);
            }
        }
        Ok(())
    }
}
