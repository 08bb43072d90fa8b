//! The sample data and the job of `thalweg dev --demo`.

use std::convert::Infallible;
use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use thalweg_model::compression::Compression;
use thalweg_registry::{Codec, Registry, Version};
use tokio::time::{MissedTickBehavior, interval};

use super::child::{Child, cannot_write};
use crate::client::http::Method;
use crate::client::{Acks, Address, Client, NewTopic, OffsetAt, RegistryClient};
use crate::clock;
use crate::commands::produce::{SendOptions, Sender};
use crate::failure::Failure;
use crate::record::Draft;

/// The name of the job, and of its table.
pub(super) const JOB: &str = "totals";

const SCRIPT: &str =
    "CREATE TABLE totals AS SELECT product, SUM(quantity) AS sold FROM orders GROUP BY product;\n";

const SUBJECT: &str = "orders-value";

const SCHEMA: &str = r#"{"type": "record", "name": "Order", "namespace": "thalweg.demo", "fields": [
  {"name": "id", "type": "long"},
  {"name": "customer", "type": "string"},
  {"name": "product", "type": "string"},
  {"name": "quantity", "type": "int"},
  {"name": "price", "type": "double"},
  {"name": "ordered_at", "type": {"type": "long", "logicalType": "timestamp-millis"}}
]}"#;

/// At most 20 MiB in each partition. Retention by time would delete the last orders before a long
/// pause, which the job may not have read.
const TOPIC: NewTopic<'static> = NewTopic {
    name: "orders",
    partitions: Some(3),
    replication_factor: None,
    configs: &[
        ("retention.ms", "-1"),
        ("retention.bytes", "16777216"),
        ("segment.bytes", "4194304"),
    ],
};

/// The prices are multiples of a quarter, so their sums are exact as doubles.
const PRODUCTS: [(&str, f64); 6] = [
    ("coffee", 2.75),
    ("tea", 3.25),
    ("croissant", 2.5),
    ("sandwich", 6.5),
    ("cake", 4.75),
    ("juice", 3.5),
];

const CUSTOMERS: [&str; 12] = [
    "ada", "ben", "chen", "dara", "emil", "fatima", "goran", "hana", "ivan", "june", "kofi", "lena",
];

const SEND_INTERVAL: Duration = Duration::from_millis(200);
const ORDERS_PER_SEND: usize = 2;

/// Produces ten random orders a second.
pub(super) struct Orders {
    sender: Sender,
    codec: Codec,
    last_id: i64,
}

impl Orders {
    /// Creates the schema and the topic unless an earlier start has, and sends the first orders.
    pub(super) async fn open(client: &Arc<Client>, registry_url: &str) -> Result<Self, Failure> {
        let version = schema(client, registry_url).await?;
        let codec = Registry::default().codec(&version);
        let topic = client.ensure_topic(&TOPIC).await?;
        let partitions: Vec<i32> = (0..).take(topic.partitions.len()).collect();
        let ends = client.list_offsets(TOPIC.name, &partitions, OffsetAt::Latest);
        let options = SendOptions {
            compression: Compression::None,
            acks: Acks::All,
            partition: None,
        };
        let mut orders = Self {
            last_id: ends.await?.into_values().flatten().sum(),
            codec: codec.map_err(|error| Failure::new(error.to_string()))?,
            sender: Sender::open(client, TOPIC.name, options).await?,
        };
        orders.send().await?;
        Ok(orders)
    }

    pub(super) async fn produce(mut self) -> Result<Infallible, Failure> {
        let mut ticks = interval(SEND_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            self.send().await?;
        }
    }

    async fn send(&mut self) -> Result<(), Failure> {
        let drafts = (0..ORDERS_PER_SEND).map(|_| self.next_order());
        let drafts = drafts.collect::<Result<_, _>>()?;
        self.sender.send(drafts).await?;
        // The producer keeps receipts until they are taken.
        self.sender.take_sent();
        Ok(())
    }

    fn next_order(&mut self) -> Result<Draft, Failure> {
        let mut random = [0; 4];
        getrandom::fill(&mut random)
            .map_err(|cause| Failure::new(format!("cannot get random numbers: {cause}")))?;
        let [customer, first, second, quantity] = random.map(usize::from);
        let customer = CUSTOMERS[customer % CUSTOMERS.len()];
        // The lower of two draws makes the first products sell best.
        let (product, price) = PRODUCTS[(first % PRODUCTS.len()).min(second % PRODUCTS.len())];

        let now = clock::now().0;
        self.last_id += 1;
        let order = json!({
            "id": self.last_id,
            "customer": customer,
            "product": product,
            "quantity": 1 + quantity % 4,
            "price": price,
            "ordered_at": now,
        });
        let value = self.codec.encode(order.to_string().as_bytes());
        Ok(Draft {
            key: Some(customer.into()),
            value: Some(value.map_err(Failure::new)?),
            headers: Vec::new(),
            timestamp: Some(now),
            is_copy: false,
            schemas: [None, None],
        })
    }
}

/// The registered schema of the orders. It is registered before the topic is created, so a topic
/// without it is the user's own.
async fn schema(client: &Client, registry_url: &str) -> Result<Version, Failure> {
    let registry = RegistryClient::new(registry_url, &[], &[], client.timeout())
        .map_err(Failure::new)?
        .retrying(client.timeout());

    let body = json!({"schema": SCHEMA});
    let look_up = || registry.send(Method::POST, &["subjects", SUBJECT], &[], Some(&body));
    let found = match look_up().await {
        Err(error) if error.is_missing() => {
            const SUBJECT_NOT_FOUND: u32 = 40401;
            let is_new = error.error_code == Some(SUBJECT_NOT_FOUND);
            if !is_new || client.find_topic(TOPIC.name).await?.is_some() {
                return Err(Failure::new("the demo would write into your own 'orders'")
                    .why("that topic or its subject exists, and does not have the demo's schema")
                    .fix("choose another directory with --data DIR, or leave out --demo"));
            }
            let versions = ["subjects", SUBJECT, "versions"];
            let registered = registry.send(Method::POST, &versions, &[], Some(&body));
            registered.await?;
            look_up().await?
        }
        found => found?,
    };
    serde_json::from_value(found)
        .map_err(|cause| Failure::new(format!("the registry returned no schema: {cause}")))
}

/// Deploys the job. An existing job of that name is kept, because the user may have changed it.
pub(super) async fn deploy(
    worker_program: &Path,
    bootstrap: &Address,
    directory: &Path,
) -> Result<(), Failure> {
    let option = format!("--bootstrap={bootstrap}");
    let run = |command: &str, argument: &Path| {
        let (name, log) = (
            format!("thalweg-flow {command}"),
            directory.join("demo.log"),
        );
        Child::start(
            &name,
            worker_program,
            &[&command, &argument, &option],
            Stdio::null(),
            log,
        )
    };
    if run("describe", Path::new(JOB))?.wait().await.success() {
        return Ok(());
    }
    let script = directory.join(format!("{JOB}.sql"));
    fs::write(&script, SCRIPT).map_err(|cause| cannot_write(&script, &cause))?;
    let mut deploy = run("deploy", &script)?;
    match deploy.wait().await {
        status if status.success() => Ok(()),
        status => Err(deploy.failure(status)),
    }
}
