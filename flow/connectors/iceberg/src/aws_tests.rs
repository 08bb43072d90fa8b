//! Tables in a mock of the REST catalogs of Glue and S3 Tables.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};

use flow_connector_api::Result;
use flow_model::{DataType, Field, Options};
use serde_json::{Value, json};

use crate::catalog::{Catalog, Config, Table, TableIdent};
use crate::commit::{Committer, Properties};
use crate::maintain::Maintenance;
use crate::write::Definition;

const TOKEN: &str = "very-secret";
const TABLE_BUCKETS: [&str; 2] = [
    "arn:aws:s3tables:eu-west-1:1:bucket/b",
    "1:s3tablescatalog/b",
];

/// A catalog with one namespace and at most one table.
#[derive(Default)]
struct Service {
    is_table_bucket: bool,
    namespace_location: Option<&'static str>,
    denial: Option<Value>,
    metadata: Option<Value>,
    /// The requests to the storage, which has the same address.
    file_requests: usize,
}

impl Service {
    fn respond(&mut self, request: &str, body: &Value) -> (u16, Value) {
        let refusal = |message| (400, json!({"error": {"message": message}}));
        if let Some(denial) = &self.denial {
            return (403, denial.clone());
        }
        match request.split('?').next().unwrap() {
            "GET /v1/config" => return (200, json!({})),
            "GET /v1/namespaces/db" => {
                return (
                    200,
                    json!({"properties": {"location": self.namespace_location}}),
                );
            }
            "POST /v1/namespaces/db/tables" => {
                let location = match (body["location"].as_str(), self.is_table_bucket) {
                    (None, false) => return refusal("Location information cannot be null"),
                    (Some(_), true) => return refusal("The service assigns locations"),
                    (location, _) => location.unwrap_or("s3://a--table-s3"),
                };
                self.metadata = Some(json!({
                    "format-version": 2, "table-uuid": "9c12d441-03fe-4693-9a96-a0705ddf69c1", "location": location,
                    "last-sequence-number": 0, "last-updated-ms": 1, "last-column-id": 1, "last-partition-id": 999,
                    "schemas": [body["schema"]], "current-schema-id": 0, "properties": body["properties"],
                    "partition-specs": [body["partition-spec"]], "default-spec-id": 0,
                    "sort-orders": [{"order-id": 0, "fields": []}], "default-sort-order-id": 0,
                }));
            }
            "GET /v1/namespaces/db/tables/t" => {}
            "POST /v1/namespaces/db/tables/t" => {
                let properties = self.metadata.as_mut().unwrap()["properties"]
                    .as_object_mut()
                    .unwrap();
                for key in body["updates"][0]["removals"].as_array().unwrap() {
                    properties.remove(key.as_str().unwrap());
                }
            }
            "DELETE /v1/namespaces/db/tables/t" => {
                if request.ends_with("?purgeRequested=true") != self.is_table_bucket {
                    return refusal("The value of purgeRequested is not supported");
                }
                self.metadata = None;
                return (200, json!({}));
            }
            _ => {
                self.file_requests += 1;
                return (403, json!({}));
            }
        }
        match &self.metadata {
            Some(it) => (
                200,
                json!({"metadata-location": "s3://b/m.json", "metadata": it}),
            ),
            None => (404, json!({})),
        }
    }

    fn start(self, warehouse: &str) -> (Catalog, Arc<Mutex<Self>>) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let service = Arc::new(Mutex::new(self));
        let shared = Arc::clone(&service);
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let mut stream = BufReader::new(stream.unwrap());
                let lines = stream.by_ref().lines().map(|it| it.unwrap());
                let head = Vec::from_iter(lines.take_while(|it| !it.is_empty()));
                let length = head
                    .iter()
                    .find_map(|it| it.strip_prefix("content-length: "));
                let mut body = vec![0; length.map_or(0, |it| it.parse().unwrap())];
                stream.read_exact(&mut body).unwrap();
                let body = serde_json::from_slice(&body).unwrap_or_default();
                let (status, body) = shared
                    .lock()
                    .unwrap()
                    .respond(head[0].trim_end_matches(" HTTP/1.1"), &body);
                let response = format!("HTTP/1.1 {status} Mock\r\nconnection: close\r\n\r\n{body}");
                stream.get_mut().write_all(response.as_bytes()).unwrap();
            }
        });
        let options = Options::from_iter([
            ("catalog-type", "rest"),
            ("uri", &*url),
            ("warehouse", warehouse),
            ("token", TOKEN),
            ("s3.endpoint", &*url),
            ("s3.access-key-id", "id"),
            ("s3.secret-access-key", "key"),
        ]);
        (
            Catalog::new(&Config::from_options(&options).unwrap()).unwrap(),
            service,
        )
    }
}

async fn create(catalog: &Catalog, properties: &[(&str, &str)]) -> Result<Table> {
    let definition = Definition {
        fields: vec![Field::new("n", DataType::Int)],
        properties: properties
            .iter()
            .map(|it| (it.0.to_owned(), it.1.to_owned()))
            .collect(),
        ..Definition::default()
    };
    definition
        .create(catalog, &TableIdent::from_strs(["db", "t"]).unwrap())
        .await
}

fn limits_history(table: &Table) -> bool {
    table
        .metadata
        .properties()
        .keys()
        .any(|it| it.starts_with("history.expire."))
}

#[tokio::test]
async fn a_table_in_glue_is_stored_under_its_namespace() {
    let (catalog, service) = Service::default().start("1");
    let refusal = create(&catalog, &[]).await.unwrap_err().to_string();
    assert!(
        refusal.ends_with("give namespace db a location, or the table the property 'location'")
    );

    let table = create(&catalog, &[("location", "s3://b/own")])
        .await
        .unwrap();
    assert_eq!(table.metadata.location(), "s3://b/own");
    catalog.drop_table(&table).await.unwrap();

    service.lock().unwrap().namespace_location = Some("s3://b/db/");
    let table = create(&catalog, &[]).await.unwrap();
    assert_eq!(table.metadata.location(), "s3://b/db/t");
    assert!(limits_history(&table));
}

#[tokio::test]
async fn s3_tables_maintains_new_tables_and_those_of_release_0_5_0() {
    for warehouse in TABLE_BUCKETS {
        let (catalog, service) = Service {
            is_table_bucket: true,
            ..Service::default()
        }
        .start(warehouse);
        for properties in [&[][..], &Properties::OF_NEW_TABLES] {
            let table = create(&catalog, properties).await.unwrap();
            assert_eq!(limits_history(&table), !properties.is_empty());
            let mut committer = Committer::new(catalog.clone(), table, "job", 1 << 20).unwrap();
            Maintenance::default().run(&mut committer).await.unwrap();
            assert!(!limits_history(&committer.table));
            catalog.drop_table(&committer.table).await.unwrap();
        }
        assert_eq!(service.lock().unwrap().file_requests, 0);
    }
}

#[tokio::test]
async fn a_denial_shows_its_cause_and_no_token() {
    for (denial, cause) in [
        (
            json!({"message": "The token is expired"}),
            "The token is expired",
        ),
        (json!({"Message": "No permission"}), "No permission"),
        (
            json!({"message": "Wrong signature.\n\nx-amz-security-token:abc"}),
            "Wrong signature.",
        ),
        (
            json!({"message": format!("Invalid 'Bearer {TOKEN}'")}),
            "Invalid 'Bearer ***'",
        ),
    ] {
        let (catalog, _) = Service {
            denial: Some(denial),
            ..Service::default()
        }
        .start("1");
        let error = create(&catalog, &[]).await.unwrap_err().to_string();
        assert!(error.ends_with(&format!("status 403: {cause}")), "{error}");
    }
}
