//! Requests to a cluster's own schema registry, over a Kafka connection.

use reqwest::{Method, Url};
use serde_json::Value;
use thalweg_wire::messages::CallSchemaRegistryRequest;

use crate::{Client, ClientError, RegistryError};

impl RegistryError {
    /// Whether the brokers have no registry that [`Client::call_registry`] can reach.
    #[must_use]
    pub fn is_unsupported(&self) -> bool {
        self.error_code == Some(UNSUPPORTED)
    }
}

/// The status of the edge build.
const UNSUPPORTED: u32 = 501;

impl Client {
    /// As [`crate::RegistryClient::send`], for reading, looking up and registering a schema, and for
    /// deleting a subject.
    ///
    /// Brokers offer this only to a client that has not been given another [name](Self::named).
    pub async fn call_registry(
        &self,
        method: Method,
        path: &[&str],
        query: &[(&str, &str)],
        body: Option<&Value>,
    ) -> Result<Value, RegistryError> {
        let mut url = Url::parse("http://registry").map_err(|cause| cause.to_string())?;
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.pop_if_empty().extend(path);
        }
        url.query_pairs_mut().extend_pairs(query);
        let target = format!("{}?{}", url.path(), url.query().unwrap_or_default());
        let request = CallSchemaRegistryRequest {
            method: method.as_str().into(),
            target: target.as_str().into(),
            body: body.map(Value::to_string).unwrap_or_default().into(),
        };

        let response = self.send(&request).await.map_err(|error| {
            let is_unsupported = matches!(error, ClientError::Unsupported { .. });
            RegistryError {
                error_code: is_unsupported.then_some(UNSUPPORTED),
                is_transient: error.is_transient()
                    || matches!(error, ClientError::Connect { .. } | ClientError::Token(_)),
                ..error.to_string().into()
            }
        })?;
        let status = response.status.cast_unsigned();
        let invalid = |_| format!("the registry's response (status {status}) is invalid");
        if (200..300).contains(&status) {
            return Ok(serde_json::from_slice(&response.body).map_err(invalid)?);
        }
        let error: RegistryError = serde_json::from_slice(&response.body).map_err(invalid)?;
        Err(RegistryError {
            status: Some(status),
            is_transient: matches!(status, 408 | 429 | 500 | 502..),
            ..error
        })
    }
}
