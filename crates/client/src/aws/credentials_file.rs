//! An AWS shared credentials file. It is read for every request, so rotated keys apply at once.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::sync::Arc;

use async_trait::async_trait;
use object_store::CredentialProvider;
use object_store::aws::AwsCredential;
use thalweg_text::encoding::{INVALID, UTF_8, decode_leniently};

const FILE_BYTES_MAX: u64 = 1 << 20;

#[derive(Debug)]
pub(super) struct CredentialsFile {
    path: String,
    profile: String,
}

impl CredentialsFile {
    pub(super) fn new(path: String) -> Self {
        let profile = super::variable("AWS_PROFILE").unwrap_or_else(|| "default".to_owned());
        Self { path, profile }
    }

    pub(super) fn read(&self) -> io::Result<AwsCredential> {
        let mut file = File::open(&self.path)?.take(FILE_BYTES_MAX + 1);
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        if file.limit() == 0 {
            return Err(io::Error::other("the file exceeds 1 MiB"));
        }
        let (text, _) = decode_leniently(&bytes, UTF_8);
        parse(&text, &self.profile).map_err(io::Error::other)
    }
}

#[async_trait]
impl CredentialProvider for CredentialsFile {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let failed = |error| object_store::Error::Generic {
            store: "S3",
            source: format!("{}: {error}", self.path).into(),
        };
        self.read().map(Arc::new).map_err(failed)
    }
}

/// Errors never quote the file.
fn parse(text: &str, profile: &str) -> Result<AwsCredential, String> {
    let (mut section, mut values) = (None, BTreeMap::new());
    for line in text.split(['\r', '\n']).map(str::trim) {
        if let Some(rest) = line.strip_prefix('[') {
            section = rest.split_once(']').map(|(name, _)| name.trim());
        } else if section == Some(profile)
            && let Some((key, value)) = line.split_once('=')
        {
            let comment = [" #", " ;", "\t#", "\t;"].map(|start| value.find(start));
            let end = comment.into_iter().flatten().min().unwrap_or(value.len());
            if value[..end].contains(INVALID) {
                return Err(format!(
                    "profile [{profile}] has a value that is not UTF-8 text"
                ));
            }
            values.insert(
                key.trim().to_ascii_lowercase(),
                value[..end].trim().trim_matches(['"', '\'']),
            );
        }
    }

    let get = |key: &str| match values.get(key) {
        None | Some(&"") => Err(format!("profile [{profile}] has no {key}")),
        Some(&value) => Ok(value.to_owned()),
    };
    Ok(AwsCredential {
        key_id: get("aws_access_key_id")?,
        secret_key: get("aws_secret_access_key")?,
        token: get("aws_session_token").ok(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "[other]\r\naws_session_token = x\r\n[ default ] ; note\r\nAWS_ACCESS_KEY_ID = 'id' # note\r\n\
        #aws_access_key_id=old\r\naws_secret_access_key=a#b==";

    #[test]
    fn only_the_chosen_profile_is_read() {
        let found = parse(FILE, "default").unwrap();
        let found = (&*found.key_id, &*found.secret_key, found.token.as_deref());
        assert_eq!(found, ("id", "a#b==", None));
        let error = parse(FILE, "other").unwrap_err();
        assert_eq!(error, "profile [other] has no aws_access_key_id");
    }
}
