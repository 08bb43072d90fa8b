//! Searching and paging of lists.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::error::{ApiError, ApiResult};

/// Most items on a page.
const ITEMS_MAX: usize = 1_000;

/// How long a page waits for sizes and lag, so that a stalled broker does not hide the names.
pub(super) const DETAILS_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct Paging {
    /// Only names that contain this text, in any case.
    search: Option<String>,
    /// Items to skip.
    offset: Option<usize>,
    /// Most items in the response: 50 by default, up to 1,000.
    limit: Option<usize>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Listing<T> {
    pub(super) items: Vec<T>,
    /// The number of matches on all pages.
    pub(super) total: usize,
}

impl Paging {
    /// The requested page of the items that match.
    pub(super) fn select<T>(
        &self,
        all: impl IntoIterator<Item = T>,
        matches: impl Fn(&T, &dyn Fn(&str) -> bool) -> bool,
    ) -> ApiResult<Listing<T>> {
        let limit = self.limit.unwrap_or(50);
        if !(1..=ITEMS_MAX).contains(&limit) {
            return Err(ApiError::invalid(format!("limit is from 1 to {ITEMS_MAX}")));
        }
        let search = self.search.as_deref().unwrap_or_default().to_lowercase();
        let has_text = |name: &str| search.is_empty() || name.to_lowercase().contains(&search);
        let (mut items, mut total) = (Vec::new(), 0);
        for item in all.into_iter().filter(|item| matches(item, &has_text)) {
            if total >= self.offset.unwrap_or(0) && items.len() < limit {
                items.push(item);
            }
            total += 1;
        }
        Ok(Listing { items, total })
    }
}
