//! The formats `creditcard`, `isbn` and `ssn`.
//!
//! Source: k8s.io/kube-openapi `pkg/internal/third_party/govalidator`.

use std::sync::LazyLock;

use keelson_regexp::Regexp;

fn digits(text: &str) -> impl DoubleEndedIterator<Item = u32> + '_ {
    text.chars().filter_map(|digit| digit.to_digit(10))
}

/// Characters between the digits are ignored.
pub(super) fn is_credit_card(text: &str) -> bool {
    static KNOWN: LazyLock<Regexp> = LazyLock::new(|| {
        let cards = [
            "4[0-9]{12}([0-9]{3})?",
            "5[1-5][0-9]{14}",
            "6(011|5[0-9][0-9])[0-9]{12}",
            "3[47][0-9]{13}",
            "3(0[0-5]|[68][0-9])[0-9]{11}",
            "(2131|1800|35[0-9]{3})[0-9]{11}",
        ];
        Regexp::new(&format!("^({})$", cards.join("|"))).expect("a pattern")
    });
    let number: String = text.chars().filter(char::is_ascii_digit).collect();
    let doubled = |digit: u32| if digit < 5 { digit * 2 } else { digit * 2 - 9 };
    let each = digits(&number).rev().enumerate();
    let sum: u32 = each.map(|(at, digit)| if at % 2 == 1 { doubled(digit) } else { digit }).sum();
    KNOWN.is_match(&number) && sum.is_multiple_of(10)
}

/// An ISBN without spaces and dashes.
fn book(text: &str) -> String {
    text.replace(['\t', '\n', '\x0c', '\r', ' ', '-'], "")
}

pub(super) fn is_isbn10(text: &str) -> bool {
    let number = book(text);
    let Some((front, last)) = number.split_at_checked(9) else { return false };
    let last = match last {
        "X" => Some(10),
        digit if digit.len() == 1 => digit.parse::<u32>().ok(),
        _ => None,
    };
    let sum: u32 = (1..).zip(digits(front)).map(|(at, digit)| at * digit).sum();
    front.bytes().all(|byte| byte.is_ascii_digit())
        && last.is_some_and(|last| (sum + 10 * last).is_multiple_of(11))
}

pub(super) fn is_isbn13(text: &str) -> bool {
    let number = book(text);
    let sum: u32 =
        digits(&number).zip([1, 3].into_iter().cycle()).map(|(digit, factor)| digit * factor).sum();
    number.len() == 13 && number.bytes().all(|byte| byte.is_ascii_digit()) && sum.is_multiple_of(10)
}

/// Eleven characters: three, two and four digits with something between them.
pub(super) fn is_ssn(text: &str) -> bool {
    let bytes = text.as_bytes();
    let is_between = |at: usize| matches!(at, 3 | 6);
    bytes.len() == 11
        && bytes.iter().enumerate().all(|(at, byte)| match byte {
            b'-' | b' ' => is_between(at),
            digit => digit.is_ascii_digit() && !is_between(at),
        })
}
