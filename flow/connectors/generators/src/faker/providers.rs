//! The directives, with Datafaker's names and arguments.

use std::ops::Range;

use fake::faker::{
    address, company, creditcard, currency, internet, job, lorem, name, phone_number,
};
use fake::rand::Rng;
use fake::{Dummy, Fake};
use flow_model::Timestamp;
use flow_model::time::{Fraction, write_time, write_timestamp};
use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, Hir, HirKind, Repetition};

use super::Draw;

/// The longest text of a pattern, and the most characters or words that an argument may ask for.
const LENGTH_MAX: i64 = 10_000;
/// How often `*` and `+` repeat at most.
const REPEATS_MAX: u32 = 10;
const NUMBERED_WORDS: u32 = 50;
const YEAR_MS: i64 = 31_556_952_000;

pub(super) type Provider = Box<dyn Fn(&mut Draw) -> String + Send>;

/// Datafaker ignores the case of a name and its underscores.
pub(super) fn find(name: &str, arguments: &[&str]) -> Result<Option<Provider>, String> {
    let name = name.replace('_', "").to_ascii_lowercase();
    Ok(Some(match (name.as_str(), arguments) {
        ("options.option", [_, ..]) => one_of(arguments),
        ("bool.bool", []) => one_of(&["true", "false"]),
        ("regexify", [pattern]) => matching(pattern)?,
        ("numerify", [text]) => filled(text, "#"),
        ("letterify", [text]) => filled(text, "?"),
        ("bothify", [text]) => filled(text, "#?"),
        ("internet.uuid", []) => {
            matching("[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}")?
        }
        ("lorem.characters", [count]) => {
            matching(&format!("[a-z0-9]{{{}}}", whole(count, 0..LENGTH_MAX)?))?
        }
        ("number.digits", [count]) => {
            matching(&format!("[0-9]{{{}}}", whole(count, 0..LENGTH_MAX)?))?
        }
        ("lorem.sentence", [count]) => {
            let count = whole(count, 1..LENGTH_MAX)? as usize;
            of(lorem::en::Sentence(count..count + 6))
        }
        ("number.numberbetween", [a, b]) => match (a.trim().parse::<i64>(), b.trim().parse()) {
            (Ok(a), Ok(b)) => integers(a.min(b)..a.max(b)),
            _ => fractions(15, number(a)?..number(b)?),
        },
        ("number.randomdouble", [digits, min, max]) => {
            fractions(whole(digits, 0..30)? as usize, number(min)?..number(max)?)
        }
        ("commerce.price", []) => fractions(2, 0.0..100.0),
        ("commerce.price", [min, max]) => fractions(2, number(min)?..number(max)?),
        ("address.latitude", []) => fractions(6, -90.0..90.0),
        ("address.longitude", []) => fractions(6, -180.0..180.0),
        ("number.randomdigit" | "number.digit", []) => integers(0..10),
        ("number.randomdigitnotzero", []) => integers(1..10),
        ("number.positive", []) => integers(1..i32::MAX.into()),
        ("number.negative", []) => integers(i32::MIN.into()..0),
        ("number.randomnumber", []) => integers(0..1_000_000_000),
        ("number.randomnumber", [digits, is_strict @ ..]) => {
            let end = 10_i64.pow(whole(digits, 1..19)? as u32);
            integers(if is_strict == ["true"] {
                end / 10..end
            } else {
                0..end
            })
        }
        ("date.past" | "date.future" | "time.past" | "time.future", [most, unit]) => {
            times(&name, 1..duration_ms(most, unit)?)
        }
        ("date.past" | "date.future" | "time.past" | "time.future", [most, least, unit]) => {
            times(&name, duration_ms(least, unit)?..duration_ms(most, unit)?)
        }
        ("date.birthday", []) => times(&name, 18 * YEAR_MS..65 * YEAR_MS),
        ("date.birthday", [min, max]) => times(
            &name,
            whole(min, 0..1000)? * YEAR_MS..whole(max, 0..1000)? * YEAR_MS,
        ),
        (_, []) => return Ok(words(&name)),
        _ => return Ok(None),
    }))
}

fn words(list: &str) -> Option<Provider> {
    let joined = |lists: &[&str], separator: &'static str| -> Provider {
        let parts = Vec::from_iter(lists.iter().filter_map(|list| words(list)));
        Box::new(move |draw| Vec::from_iter(parts.iter().map(|part| part(draw))).join(separator))
    };
    Some(match list {
        "name.firstname" => of(name::en::FirstName()),
        "name.lastname" => of(name::en::LastName()),
        "name.name" | "name.fullname" => of(name::en::Name()),
        "name.prefix" => of(name::en::Title()),
        "name.suffix" => of(name::en::Suffix()),
        "name.username" | "internet.username" => of(internet::en::Username()),
        "address.city" | "address.cityname" => of(address::en::CityName()),
        "address.country" | "country.name" => of(address::en::CountryName()),
        "address.countrycode" => of(address::en::CountryCode()),
        "address.state" => of(address::en::StateName()),
        "address.stateabbr" => of(address::en::StateAbbr()),
        "address.streetname" => of(address::en::StreetName()),
        "address.buildingnumber" => of(address::en::BuildingNumber()),
        "address.zipcode" | "address.postcode" => filled("#####", "#"),
        "address.timezone" => of(address::en::TimeZone()),
        "address.streetaddress" => joined(&["address.buildingnumber", "address.streetname"], " "),
        "address.fulladdress" => joined(
            &["address.streetaddress", "address.city", "address.zipcode"],
            ", ",
        ),
        "internet.emailaddress" | "internet.safeemailaddress" => of(internet::en::SafeEmail()),
        "internet.ipv4address" | "internet.publicipv4address" => of(internet::en::IPv4()),
        "internet.ipv6address" => of(internet::en::IPv6()),
        "internet.macaddress" => of(internet::en::MACAddress()),
        "internet.useragent" | "internet.useragentany" => of(internet::en::UserAgent()),
        "company.name" => of(company::en::CompanyName()),
        "company.industry" => of(company::en::Industry()),
        "company.profession" => of(company::en::Profession()),
        "job.title" | "name.title" => of(job::en::Title()),
        "currency.code" => of(currency::en::CurrencyCode()),
        "currency.name" => of(currency::en::CurrencyName()),
        "finance.creditcard" | "business.creditcardnumber" => {
            of(creditcard::en::CreditCardNumber())
        }
        "phonenumber.phonenumber" => of(phone_number::en::PhoneNumber()),
        "phonenumber.cellphone" => of(phone_number::en::CellNumber()),
        "lorem.word" => of(lorem::en::Word()),
        "lorem.sentence" => of(lorem::en::Sentence(3..9)),
        "lorem.paragraph" => joined(&["lorem.sentence"; 3], " "),
        _ => return None,
    })
}

pub(super) fn constant(text: &str) -> Provider {
    one_of(&[text])
}

/// Stands in for a list of words. They repeat, so that joins match and groups have several rows.
pub(super) fn numbered(word: &str) -> Provider {
    let word = word.to_owned();
    Box::new(move |draw| format!("{word} {}", draw.rng.random_range(1..=NUMBERED_WORDS)))
}

fn of<F: Send + 'static>(faker: F) -> Provider
where
    String: Dummy<F>,
{
    Box::new(move |draw| faker.fake_with_rng::<String, _>(&mut draw.rng))
}

fn one_of(choices: &[&str]) -> Provider {
    let choices = Vec::from_iter(choices.iter().map(ToString::to_string));
    Box::new(move |draw| choices[draw.rng.random_range(0..choices.len())].clone())
}

/// Replaces those of `#` and `?` that are among the `marks` by a digit and a letter.
fn filled(text: &str, marks: &'static str) -> Provider {
    let text = text.to_owned();
    Box::new(move |draw| {
        let fill = |c| match c {
            _ if !marks.contains(c) => c,
            '#' => draw.rng.random_range('0'..='9'),
            _ => draw.rng.random_range('a'..='z'),
        };
        text.chars().map(fill).collect()
    })
}

fn matching(pattern: &str) -> Result<Provider, String> {
    let parsed = regex_syntax::parse(pattern).map_err(|cause| cause.to_string())?;
    let bounded = bounded(&parsed);
    if bounded
        .properties()
        .maximum_len()
        .is_none_or(|bytes| bytes > LENGTH_MAX as usize)
    {
        return Err(format!(
            "the pattern must match some text, of at most {LENGTH_MAX} bytes"
        ));
    }

    let regex = rand_regex::Regex::with_hir(bounded, 0).map_err(|cause| cause.to_string())?;
    Ok(Box::new(move |draw| draw.rng.sample::<String, _>(&regex)))
}

/// Limits repetitions and drops anchors. A class such as `\w` or `.` keeps only its printable ASCII
/// characters, as in Datafaker.
fn bounded(pattern: &Hir) -> Hir {
    match pattern.kind() {
        HirKind::Class(Class::Unicode(class))
            if class.iter().map(|it| it.len()).sum::<usize>() > 256 =>
        {
            let mut ascii = ClassUnicode::new([ClassUnicodeRange::new(' ', '~')]);
            ascii.intersect(class);
            Hir::class(Class::Unicode(if ascii.ranges().is_empty() {
                class.clone()
            } else {
                ascii
            }))
        }
        HirKind::Repetition(repetition) => Hir::repetition(Repetition {
            max: repetition
                .max
                .or(Some(repetition.min.saturating_add(REPEATS_MAX))),
            ..repetition.with(bounded(&repetition.sub))
        }),
        HirKind::Capture(capture) => bounded(&capture.sub),
        HirKind::Concat(parts) => Hir::concat(parts.iter().map(bounded).collect()),
        HirKind::Alternation(parts) => Hir::alternation(parts.iter().map(bounded).collect()),
        HirKind::Look(_) => Hir::empty(),
        HirKind::Empty | HirKind::Literal(_) | HirKind::Class(_) => pattern.clone(),
    }
}

/// An empty range gives its start.
fn pick(draw: &mut Draw, range: &Range<i64>) -> i64 {
    if range.is_empty() {
        range.start
    } else {
        draw.rng.random_range(range.clone())
    }
}

fn integers(range: Range<i64>) -> Provider {
    Box::new(move |draw| pick(draw, &range).to_string())
}

fn fractions(digits: usize, range: Range<f64>) -> Provider {
    Box::new(move |draw| {
        let share: f64 = draw.rng.random();
        format!(
            "{:.digits$}",
            range.start * (1.0 - share) + range.end * share
        )
    })
}

fn times(directive: &str, distances_ms: Range<i64>) -> Provider {
    let direction = if directive.ends_with("future") { 1 } else { -1 };
    let has_date = directive.starts_with("date");
    Box::new(move |draw| {
        let time = Timestamp::from_millis(draw.now_ms + direction * pick(draw, &distances_ms));
        let mut text = Vec::new();
        match has_date {
            true => write_timestamp(&mut text, time, b' ', Fraction::AtLeast(1)),
            false => write_time(&mut text, time, Fraction::AtLeast(0)),
        }
        String::from_utf8_lossy(&text).into_owned()
    })
}

fn duration_ms(count: &str, unit: &str) -> Result<i64, String> {
    let millis = flow_model::parse_duration_ms(&format!("{count} {unit}"))?;
    if millis > 1000 * YEAR_MS {
        return Err(format!("{count} {unit} are more than 1,000 years"));
    }
    Ok(millis)
}

fn whole(text: &str, allowed: Range<i64>) -> Result<i64, String> {
    let number = text.trim().parse().ok().filter(|it| allowed.contains(it));
    number.ok_or_else(|| {
        format!(
            "'{text}' is not a whole number from {} to {}",
            allowed.start,
            allowed.end - 1
        )
    })
}

fn number(text: &str) -> Result<f64, String> {
    text.trim()
        .parse()
        .map_err(|_| format!("'{text}' is not a number"))
}
