//! Avoids the cross product of two tables that only a later one connects.

use flow_plan::JoinKind;

use super::Planner;
use super::join::{Request, key_pair};
use super::rewrite::{columns_of, renumber};

impl Planner<'_> {
    /// Plans `(a × b) ⋈ c` as `(a ⋈ c) ⋈ b` or `(b ⋈ c) ⋈ a`, if the first join then has a key.
    pub(super) fn without_cross_product(&mut self, request: &Request) -> Option<usize> {
        let is_plain = |it: &Request| it.kind == JoinKind::Inner && it.ttl_ms == [None; 2];
        let product = self
            .joins
            .get(&request.inputs[0])
            .filter(|it| is_plain(it))?
            .clone();
        let inputs = [product.inputs[0], product.inputs[1], request.inputs[1]];
        let [a, b, c] = inputs.map(|it| self.width(it));
        if !is_plain(request)
            || product
                .conditions
                .iter()
                .any(|it| key_pair(it, a).is_some())
        {
            return None;
        }
        let spans = [0..a, a..a + b, a + b..a + b + c];
        let first = (0..2).find(|side| {
            let mut keys = request
                .conditions
                .iter()
                .filter_map(|it| key_pair(it, a + b));
            keys.any(|[key, _]| columns_of(&key).iter().all(|it| spans[*side].contains(it)))
        })?;

        let mut places = vec![0; a + b + c];
        let columns = [first, 2, 1 - first]
            .into_iter()
            .flat_map(|it| spans[it].clone());
        columns
            .enumerate()
            .for_each(|(place, column)| places[column] = place);
        let conditions = product.conditions.iter().chain(&request.conditions);
        let conditions = conditions.map(|it| renumber(it, |column| places[column]));
        // The second join passes on the conditions that concern only the first.
        let pair = self.join(Request::new(
            [inputs[first], inputs[2]],
            JoinKind::Inner,
            Vec::new(),
        ));
        let all = self.join(Request::new(
            [pair, inputs[1 - first]],
            JoinKind::Inner,
            conditions.collect(),
        ));
        let items = self.identity(all);
        Some(self.project(all, places.iter().map(|it| items[*it].clone()).collect()))
    }
}
