//! The text form of UUIDs.

pub(crate) fn show(bytes: [u8; 16]) -> String {
    let mut text = format!("{:032x}", u128::from_be_bytes(bytes));
    for at in [20, 16, 12, 8] {
        text.insert(at, '-');
    }
    text
}

pub(crate) fn parse(text: &str) -> Option<[u8; 16]> {
    let bytes = u128::from_str_radix(&text.replace('-', ""), 16)
        .ok()?
        .to_be_bytes();
    show(bytes).eq_ignore_ascii_case(text).then_some(bytes)
}
