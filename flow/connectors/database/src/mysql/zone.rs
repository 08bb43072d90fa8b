//! The names that servers and JDBC URLs have for time zones.

use flow_model::Zone;

/// The zone of a server with these variables. That of its operating system is known only by an
/// abbreviation, which is ambiguous.
pub fn server_zone(time_zone: &str, system_time_zone: &str) -> Option<Zone> {
    match time_zone {
        "SYSTEM" => (system_time_zone == "UTC").then_some(Zone::UTC),
        name => Zone::parse(name),
    }
}

/// The zone that `serverTimezone` names, which may be one of Java's short ids.
pub fn driver_zone(name: &str) -> Option<Zone> {
    Zone::parse(match name {
        "ACT" => "Australia/Darwin",
        "AET" => "Australia/Sydney",
        "AGT" => "America/Argentina/Buenos_Aires",
        "ART" => "Africa/Cairo",
        "AST" => "America/Anchorage",
        "BET" => "America/Sao_Paulo",
        "BST" => "Asia/Dhaka",
        "CAT" => "Africa/Harare",
        "CNT" => "America/St_Johns",
        "CST" => "America/Chicago",
        "CTT" => "Asia/Shanghai",
        "EAT" => "Africa/Addis_Ababa",
        "ECT" => "Europe/Paris",
        "IET" => "America/Indiana/Indianapolis",
        "IST" => "Asia/Kolkata",
        "JST" => "Asia/Tokyo",
        "MIT" => "Pacific/Apia",
        "NET" => "Asia/Yerevan",
        "NST" => "Pacific/Auckland",
        "PLT" => "Asia/Karachi",
        "PNT" => "America/Phoenix",
        "PRT" => "America/Puerto_Rico",
        "PST" => "America/Los_Angeles",
        "SST" => "Pacific/Guadalcanal",
        "VST" => "Asia/Ho_Chi_Minh",
        other => other,
    })
}
