//! Where a file is. Iceberg's locations look like URLs, but nothing in them is percent-decoded.

use std::path::Path;

/// A parsed location: a local path, or a bucket and a key.
#[derive(Debug, PartialEq)]
pub(crate) enum Location<'a> {
    Local(&'a Path),
    S3 { bucket: &'a str, key: &'a str },
}

impl<'a> Location<'a> {
    pub(crate) fn parse(text: &'a str) -> Result<Self, String> {
        let scheme = text.split_once(':').filter(|(it, _)| !it.contains('/'));
        match scheme {
            None => Ok(Self::Local(Path::new(text))),
            Some(("file", rest)) => match rest.strip_prefix("//").unwrap_or(rest) {
                path if path.starts_with('/') => Ok(Self::Local(Path::new(path))),
                _ => Err("a local location must have the form file:///directory".to_owned()),
            },
            Some(("s3" | "s3a" | "s3n", rest)) => {
                let rest = rest.strip_prefix("//").unwrap_or_default();
                let (bucket, key) = rest.split_once('/').unwrap_or((rest, ""));
                let is_name = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
                if bucket.trim_matches('.').is_empty() || !bucket.chars().all(is_name) {
                    return Err("a location in S3 must have the form s3://bucket/directory".into());
                }
                Ok(Self::S3 { bucket, key })
            }
            Some((scheme, _)) => Err(format!(
                "the file system '{scheme}' is not supported; use local files or S3"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locations_are_read_as_java_writes_them() {
        for text in [
            "/t/at=10:00%2F",
            "file:/t/at=10:00%2F",
            "file:///t/at=10:00%2F",
        ] {
            assert_eq!(
                Location::parse(text),
                Ok(Location::Local(Path::new("/t/at=10:00%2F")))
            );
        }
        let (bucket, key) = ("lake", "a/b%20c");
        assert_eq!(
            Location::parse("s3a://lake/a/b%20c"),
            Ok(Location::S3 { bucket, key })
        );

        for text in [
            "file://host/t",
            "s3://../t",
            "s3:/t",
            "s3://me:secret@lake",
            "hdfs://t",
        ] {
            assert!(!Location::parse(text).unwrap_err().contains("secret"));
        }
    }
}
