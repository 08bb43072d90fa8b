//! Memory and file sizes as Flink writes them.

/// Parses `1024`, `64 kb`, `512m` or `2GiB`. All units are powers of 1,024.
pub fn parse_bytes(text: &str) -> Result<usize, String> {
    let lower = text.trim().to_ascii_lowercase();
    let unit = lower.trim_start_matches(|c: char| c.is_ascii_digit());
    let shift = match unit.trim() {
        "" | "b" | "bytes" => Some(0),
        "k" | "kb" | "kib" => Some(10),
        "m" | "mb" | "mib" => Some(20),
        "g" | "gb" | "gib" => Some(30),
        "t" | "tb" | "tib" => Some(40),
        _ => None,
    };
    shift
        .and_then(|shift| {
            lower[..lower.len() - unit.len()]
                .parse::<usize>()
                .ok()?
                .checked_mul(1 << shift)
        })
        .ok_or_else(|| format!("'{text}' is not a size such as '512 MB' or '2 GB'"))
}
