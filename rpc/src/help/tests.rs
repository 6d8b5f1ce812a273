//! The help pages against the method table, against their own examples, and against real results.
#![allow(clippy::unwrap_used, clippy::panic)]

use super::render::{Side, WIDTH};
use super::*;
use crate::args::Args;
use crate::cli::convert;
use crate::json::Value;
use crate::table::Arg;

fn methods() -> impl Iterator<Item = &'static Method> {
    crate::wallet::METHODS.iter().copied().flatten().chain(crate::methods::regtest::METHODS)
}

pub(super) fn method(name: &str) -> &'static Method {
    methods().find(|method| method.name == name).unwrap_or_else(|| panic!("{name} is not in the method table"))
}

/// The arguments of a method and the members of its options object.
fn all_args(method: &Method) -> impl Iterator<Item = &'static Arg> {
    method.args.iter().chain(method.args.iter().flat_map(|arg| arg.inner))
}

/// Checks that a value has the documented type, no undocumented member, and every member that is not optional.
fn check(value: &Value, shape: Shape, side: Side) -> Result<(), String> {
    let check_field = |value: &Value, field: &Field| {
        if value.compact() == field.alternative {
            return Ok(());
        }
        check(value, field.shape, side).map_err(|error| format!("{}: {error}", field.name))
    };
    match (shape, value) {
        (_, Value::Raw(text)) => check(&Value::parse(text).unwrap(), shape, side),
        (Shape::Null, Value::Null)
        | (Shape::Plain(Kind::Str | Kind::Hex), Value::Str(_))
        | (Shape::Plain(Kind::Num | Kind::Amount | Kind::Range), Value::Num(_))
        | (Shape::Plain(Kind::Bool), Value::Bool(_))
        | (Shape::Plain(Kind::Arr | Kind::Range), Value::Arr(_))
        | (Shape::Plain(Kind::Obj | Kind::NamedObj), Value::Obj(_)) => Ok(()),
        (Shape::Object(fields), Value::Obj(members)) => {
            let fields = flatten(fields);
            for (name, member) in members {
                let field = fields.iter().find(|field| field.name == name);
                check_field(member, field.ok_or_else(|| format!("\"{name}\" is not documented"))?)?;
            }
            let may_be_absent = |field: &Field| field.optional || (side == Side::Argument && !field.default.is_empty());
            match fields.iter().find(|field| !may_be_absent(field) && value.find(field.name).is_none()) {
                Some(field) => Err(format!("\"{}\" is absent but not documented as optional", field.name)),
                None => Ok(()),
            }
        }
        (Shape::Map(entry), Value::Obj(members)) => {
            members.iter().try_for_each(|(_, member)| check_field(member, entry))
        }
        (Shape::List(forms), Value::Arr(items)) => {
            items.iter().try_for_each(|item| any_ok(forms.iter().map(|form| check_field(item, form))))
        }
        (Shape::Tuple(fields), Value::Arr(items))
            if items.len() <= fields.len() && fields[items.len()..].iter().all(|field| field.optional) =>
        {
            items.iter().zip(fields).try_for_each(|(item, field)| check_field(item, field))
        }
        _ => Err(format!("{} does not have the documented type", value.compact())),
    }
}

fn any_ok(outcomes: impl Iterator<Item = Result<(), String>>) -> Result<(), String> {
    let errors: Option<Vec<String>> = outcomes.map(Result::err).collect();
    errors.map_or(Ok(()), |errors| Err(errors.join("; ")))
}

fn check_result(name: &str, result: &Value) -> Result<(), String> {
    any_ok(page_of(name).unwrap().results.iter().map(|form| check(result, form.shape, Side::Result)))
}

/// Fails unless the method's help describes this result. Every call in the wallet's unit tests passes through here.
pub(crate) fn assert_documented(name: &str, result: &Value) {
    if let Err(error) = check_result(name, result) {
        panic!("the help of {name} does not match its result: {error}\n{}", result.pretty(2));
    }
}

#[test]
fn every_wallet_method_has_one_page_and_every_page_a_method() {
    let mut documented: Vec<&str> =
        pages::GROUPS.iter().flat_map(|(_, pages)| *pages).map(|page| page.method).collect();
    let mut listed: Vec<&str> = methods().map(|method| method.name).collect();
    documented.sort_unstable();
    listed.sort_unstable();
    assert_eq!(documented, listed);
}

#[test]
fn every_argument_has_one_description_and_every_description_an_argument() {
    for method in methods() {
        let page = page_of(method.name).unwrap();
        let mut described: Vec<&str> = page.params.iter().chain(page.shared_options).map(|param| param.name).collect();
        let mut listed: Vec<&str> = all_args(method).map(Arg::name).collect();
        described.sort_unstable();
        listed.sort_unstable();
        // `send` and `sendall` take the fee settings both as arguments and as options.
        listed.dedup();
        assert_eq!(described, listed, "{}", method.name);
        for arg in all_args(method) {
            let (param, place) = (page.param(arg.name()).unwrap(), format!("{} {}", method.name, arg.name()));
            assert!(param.text.ends_with('.'), "{place}: the description is not a sentence");
            assert!(arg.optional || param.default.is_empty(), "{place}: a required argument has a default");
            let fits = match param.contents {
                Some(Shape::List(_)) => arg.kind == Kind::Arr,
                Some(Shape::Object(_) | Shape::Map(_)) => arg.kind == Kind::Obj,
                Some(_) => false,
                None => !matches!(arg.kind, Kind::Arr | Kind::Obj) || param.text == pages::IGNORED,
            };
            assert!(fits, "{place}: the described contents do not fit its type");
        }
    }
}

#[test]
fn every_help_has_the_usage_line_and_cores_sections() {
    for method in methods() {
        let help = method.help();
        assert!(help.starts_with(&format!("{}\n\n", method.usage())), "{help}");
        assert_eq!(help.contains("\n\nArguments:\n1. "), !method.args.is_empty(), "{help}");
        for section in ["\n\nResult", "\n\nExamples:\n> keyless-cli ", "\n> curl "] {
            assert!(help.contains(section), "{help}");
        }
        let mut wrapped = help.lines().skip(1).filter(|line| !line.starts_with("> "));
        assert!(wrapped.all(|line| line.len() <= WIDTH), "{help}");
    }
}

#[test]
fn a_help_is_laid_out_in_two_columns() {
    let help = method("lockunspent").help();
    let expected = r#"
2. transactions             (json array, optional) The coins. If omitted, unlock=true unlocks every coin and
                            unlock=false does nothing.
     [
       {                    (json object)
         "txid" : "hex",    (string, required) The transaction that created the coin.
"#;
    assert!(help.contains(expected), "{help}");
}

#[test]
fn examples_are_accepted_by_the_method_table() {
    for method in methods() {
        let page = page_of(method.name).unwrap();
        for example in page.examples {
            let place = format!("{} {example}", method.name);
            let params = Value::parse(example).unwrap_or_else(|error| panic!("{place}: {error}"));
            let args = Args::bind(method, params, String::new).unwrap_or_else(|error| panic!("{place}: {error:?}"));
            let mut given: Vec<(&Arg, &Value)> = Vec::new();
            for (position, arg) in method.args.iter().enumerate() {
                let value = args.get(position);
                given.push((arg, value));
                for (name, member) in value.as_obj().filter(|_| arg.kind == Kind::NamedObj).unwrap_or_default() {
                    let option = arg.inner.iter().find(|option| option.name() == name);
                    given.push((option.unwrap_or_else(|| panic!("{place}: unknown option {name}")), member));
                }
            }
            for (arg, value) in given.into_iter().filter(|(_, value)| !value.is_null()) {
                let shape = page.param(arg.name()).unwrap().contents.unwrap_or(Shape::Plain(arg.kind));
                assert_eq!(check(value, shape, Side::Argument), Ok(()), "{place}");
            }
        }
    }
}

/// Splits a command line whose only quoting is `'...'`, as a shell does.
fn shell_words(line: &str) -> Vec<String> {
    let mut quoted = false;
    let words = line.split(|c| {
        quoted ^= c == '\'';
        c == ' ' && !quoted
    });
    words.map(|word| word.replace('\'', "")).collect()
}

#[test]
fn the_printed_commands_send_the_parameters_of_the_examples() {
    for method in methods() {
        let (help, examples) = (method.help(), page_of(method.name).unwrap().examples);
        let commands: Vec<Vec<String>> =
            help.lines().filter_map(|line| line.strip_prefix("> ")).map(shell_words).collect();
        let (curl, cli) = commands.split_last().unwrap();
        assert_eq!(cli.len(), examples.len(), "{help}");
        for (words, example) in cli.iter().zip(examples) {
            let sent = match words[1].as_str() {
                "-named" => convert::named(&words[2], &words[3..]),
                name => convert::positional(name, &words[2..]),
            };
            assert_eq!(sent.unwrap().compact(), *example, "{help}");
        }
        let request = Value::parse(&curl[4]).unwrap();
        assert_eq!(request.member("method").as_str(), Some(method.name));
        assert_eq!(request.member("params").compact(), *examples.last().unwrap());
    }
}

#[test]
fn a_result_that_differs_from_its_help_is_detected() {
    let error = |json: &str| check_result("listlockunspent", &Value::parse(json).unwrap()).unwrap_err();
    assert!(error(r#"[{"txid":"00","vout":0,"new":1}]"#).contains("\"new\" is not documented"));
    assert!(error(r#"[{"txid":"00"}]"#).contains("\"vout\" is absent"));
    assert!(error(r#"[{"txid":"00","vout":"0"}]"#).contains("documented type"));
}

/// The `script` test of `keyless-tests` holds keylessd to the same keys as this transcript.
#[test]
fn the_results_in_the_wallet_transcript_are_documented() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/transcripts/wallet.transcript");
    let mut checked = 0;
    for entry in std::fs::read_to_string(path).unwrap().split("\n$ ") {
        let Some((command, output)) = entry.split_once('\n') else { continue };
        let name = command.split(' ').find(|word| !word.starts_with('-')).unwrap_or_default();
        // The client prints errors and bare strings as something other than JSON.
        if let (Some(_), Ok(result)) = (page_of(name), Value::parse(output)) {
            assert_documented(name, &result);
            checked += 1;
        }
    }
    assert!(checked > 70, "only {checked} results were found in the transcript");
}
