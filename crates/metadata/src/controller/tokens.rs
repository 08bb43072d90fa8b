//! Delegation tokens: with them, programs log in that must not have their user's password.

use thalweg_model::ErrorCode;

use super::{Controller, Outcome};
use crate::record::{DelegationTokenRemoved, DelegationTokenSet, MetadataRecord, Text};

/// Most tokens at a time: each stays in every node's memory, and is looked at when one of them is renewed.
const TOKENS_MAX: usize = 10_000;

/// What is to become of a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenChange {
    /// It is good for so many milliseconds from now on.
    Lasts(i64),
    /// It is over.
    Ends,
}

impl Controller<'_> {
    /// Keeps a new token. Those that are over go at this time.
    #[must_use]
    pub fn create_delegation_token(
        &self,
        token: DelegationTokenSet,
    ) -> Outcome<Result<(), ErrorCode>> {
        let all = self.image.delegation_tokens();
        let over = all.filter(|of| of.is_over(token.issued_ms));
        let mut records: Vec<_> = over.map(|of| removed(&of.id)).collect();
        let left = self.image.delegation_tokens().len() - records.len();
        let reply = if left < TOKENS_MAX {
            records.push(MetadataRecord::DelegationTokenSet(token));
            Ok(())
        } else {
            Err(ErrorCode::PolicyViolation)
        };
        Outcome { records, reply }
    }

    /// Changes a token for its owner, or for somebody whom he named; until when it is good. Times are milliseconds since 1970.
    #[must_use]
    pub fn change_delegation_token(
        &self,
        (id, asker): (Option<&str>, &str),
        change: TokenChange,
        now_ms: i64,
    ) -> Outcome<Result<i64, ErrorCode>> {
        let refused = |code| Outcome {
            records: Vec::new(),
            reply: Err(code),
        };
        let Some(token) = id.and_then(|id| self.image.delegation_token(id)) else {
            return refused(ErrorCode::DelegationTokenNotFound);
        };
        let is_over = token.is_over(now_ms);
        if !token.is_of(asker) {
            return refused(ErrorCode::DelegationTokenOwnerMismatch);
        }
        let (record, ends_ms) = match change {
            TokenChange::Ends => (removed(&token.id), now_ms),
            TokenChange::Lasts(_) if is_over => return refused(ErrorCode::DelegationTokenExpired),
            TokenChange::Lasts(ms) => {
                let ends_ms = now_ms.saturating_add(ms).min(token.last_ms);
                let token = DelegationTokenSet {
                    ends_ms,
                    ..(**token).clone()
                };
                (MetadataRecord::DelegationTokenSet(token), ends_ms)
            }
        };
        Outcome {
            records: vec![record],
            reply: Ok(ends_ms),
        }
    }
}

fn removed(id: &Text) -> MetadataRecord {
    MetadataRecord::DelegationTokenRemoved(DelegationTokenRemoved {
        id: Text::clone(id),
    })
}
