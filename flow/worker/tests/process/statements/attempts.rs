//! A query that starts over has the notices of the attempt from which it has its rows.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::Relaxed;

use async_trait::async_trait;
use flow_model::{DataType, Field, Value, Zone};
use flow_query::{Catalog, Chunk, Engine, Error, Result, STACK_BYTES, Scan, Table, TableName};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};

/// A catalog and its only table, whose row and notice have the number of the attempt.
#[derive(Clone)]
struct Changing {
    attempts: Arc<AtomicI64>,
    number: i64,
    settles_at: i64,
    fields: [Field; 1],
}

#[async_trait]
impl Catalog for Changing {
    async fn list(&self, _: bool) -> Result<Vec<TableName>> {
        Ok(vec![TableName {
            is_topic: false,
            schema: "job".to_owned(),
            name: "t".to_owned(),
        }])
    }

    async fn open(&self, _: &TableName) -> Result<Arc<dyn Table>> {
        Ok(Arc::new(self.clone()))
    }

    fn for_query(self: Arc<Self>) -> Option<Arc<dyn Catalog>> {
        let number = self.attempts.fetch_add(1, Relaxed) + 1;
        Some(Arc::new(Self {
            number,
            ..Self::clone(&self)
        }))
    }

    async fn notices(&self) -> BTreeSet<String> {
        [self.number.to_string()].into()
    }
}

impl Table for Changing {
    fn fields(&self) -> &[Field] {
        &self.fields
    }

    fn scan(self: Arc<Self>, _: Scan) -> BoxStream<'static, Result<Chunk>> {
        let rows = (self.number >= self.settles_at).then(|| vec![vec![Value::Int(self.number)]]);
        stream::iter([rows
            .map(Chunk::Rows)
            .ok_or_else(|| Error::outdated("changed"))])
        .boxed()
    }
}

#[test]
fn each_attempt_at_a_query_has_its_own_notices() {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .thread_stack_size(STACK_BYTES)
        .build()
        .unwrap();
    for (settles_at, notice, expected) in
        [(1, "1", Ok(1)), (3, "3", Ok(1)), (99, "9", Err("changed"))]
    {
        let catalog = Changing {
            attempts: Arc::default(),
            number: 0,
            settles_at,
            fields: [Field::new("n", DataType::BigInt)],
        };
        let query = runtime.spawn(async move {
            let sql = format!("SELECT n FROM t WHERE n = {settles_at}");
            let engine = Engine::new(Arc::new(catalog), 1 << 24);
            engine.query(&sql, Zone::UTC).await
        });
        let (notices, batches) = runtime.block_on(query).unwrap();
        let rows =
            batches.map(|mut it| runtime.block_on(it.try_next()).unwrap().unwrap().num_rows());
        assert_eq!(Vec::from_iter(notices), [notice]);
        assert_eq!(
            rows.map_err(|it| it.to_string()),
            expected.map_err(str::to_owned)
        );
    }
}
