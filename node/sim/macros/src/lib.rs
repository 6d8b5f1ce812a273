//! The attribute `#[keyless_sim::test]`.

use proc_macro::{Delimiter, Group, TokenStream, TokenTree};

/// Makes a test of an `async fn`. It runs on virtual time, or on real threads and clocks with `#[test(threads)]`.
/// It gets a process of its own, because the record of typed errors and the log are process-wide.
#[proc_macro_attribute]
pub fn test(arguments: TokenStream, function: TokenStream) -> TokenStream {
    let code = |text: &str| text.parse::<TokenStream>().unwrap_or_default();
    let runner = match arguments.to_string().as_str() {
        "" => "::keyless_sim::runtime::simulate",
        "threads" => "::keyless_sim::runtime::on_threads",
        _ => return code(r#"compile_error!("the only argument is `threads`");"#),
    };
    let mut signature: Vec<TokenTree> = function.into_iter().collect();
    let body = signature.pop();
    signature.retain(|token| token.to_string() != "async");

    let mut scenario = code("async ||");
    scenario.extend(body);
    let mut call = code(&format!("::keyless_sim::own_process!(); {runner}"));
    call.extend([TokenTree::Group(Group::new(Delimiter::Parenthesis, scenario))]);
    let mut test = code("#[::core::prelude::v1::test]");
    test.extend(signature);
    test.extend([TokenTree::Group(Group::new(Delimiter::Brace, call))]);
    test
}
