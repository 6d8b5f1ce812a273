//! The text of `help <method>` for the wallet and quorum methods.
//!
//! The method table supplies the usage line, the summary, and each argument's name, type and optionality. A [`Page`]
//! adds the rest: details, a description and default for each argument, the result's fields, and examples. `render`
//! lays both out in Bitcoin Core's sections. The pages in `node/docs/reference` are generated from the same data.

mod pages;
mod render;

#[cfg(test)]
mod reference;
#[cfg(test)]
pub(crate) mod tests;

use crate::table::{Kind, Method};

impl Method {
    /// The whole help text, ending in a newline. For a wallet method it includes arguments, result and examples.
    pub fn help(&self) -> String {
        if let Some(page) = page_of(self.name) {
            return render::help(self, page);
        }
        let mut text = format!("{}\n", self.usage());
        if !self.summary.is_empty() {
            text.push_str(&format!("\n{}\n", self.summary));
        }
        text
    }
}

fn page_of(name: &str) -> Option<&'static Page> {
    pages::GROUPS.iter().flat_map(|(_, pages)| *pages).find(|page| page.method == name)
}

/// What the help of one method says beyond its row in the method table.
struct Page {
    method: &'static str,
    /// Paragraphs that follow the summary.
    details: &'static [&'static str],
    /// Descriptions of the arguments and of the members of an options object, matched to the table by name.
    params: &'static [Param],
    /// Descriptions of option members that several methods share.
    shared_options: &'static [Param],
    /// The forms of the result. The name of each is the condition under which it is returned. Empty for a method
    /// that always fails.
    results: &'static [Field],
    /// The `params` of example requests: a JSON array, or an object for named arguments.
    examples: &'static [&'static str],
}

/// A page for a method that takes no arguments and returns null, until the setters say otherwise.
const fn page(method: &'static str) -> Page {
    const NULL: &[Field] = &[field("", Shape::Null, "")];
    Page { method, details: &[], params: &[], shared_options: &[], results: NULL, examples: &["[]"] }
}

impl Page {
    const fn details(self, details: &'static [&'static str]) -> Page {
        Page { details, ..self }
    }

    const fn params(self, params: &'static [Param]) -> Page {
        Page { params, ..self }
    }

    const fn shared_options(self, shared_options: &'static [Param]) -> Page {
        Page { shared_options, ..self }
    }

    const fn returns(self, results: &'static [Field]) -> Page {
        Page { results, ..self }
    }

    const fn always_fails(self) -> Page {
        self.returns(&[])
    }

    const fn examples(self, examples: &'static [&'static str]) -> Page {
        Page { examples, ..self }
    }

    fn param(&self, name: &str) -> Option<&Param> {
        self.params.iter().chain(self.shared_options).find(|param| param.name == name)
    }
}

/// The description of an argument, or of a member of an options object.
#[derive(Clone, Copy)]
struct Param {
    name: &'static str,
    text: &'static str,
    default: &'static str,
    /// The inside of an array or object, which the method table does not describe.
    contents: Option<Shape>,
}

const fn param(name: &'static str, text: &'static str) -> Param {
    Param { name, text, default: "", contents: None }
}

impl Param {
    const fn default(self, default: &'static str) -> Param {
        Param { default, ..self }
    }

    const fn contents(self, shape: Shape) -> Param {
        Param { contents: Some(shape), ..self }
    }
}

/// The form of a JSON value.
#[derive(Clone, Copy)]
enum Shape {
    Null,
    /// A value whose inside is not described.
    Plain(Kind),
    /// An object with these members.
    Object(&'static [Field]),
    /// An object with arbitrary keys, each holding this.
    Map(&'static Field),
    /// An array of any length. Each element has one of these forms.
    List(&'static [Field]),
    /// An array with these elements in this order.
    Tuple(&'static [Field]),
    /// Members that take this field's place in the enclosing object.
    Inline(&'static [Field]),
}

/// A value in a result, or inside an argument.
#[derive(Clone, Copy)]
struct Field {
    /// The key in an object. Empty for an array element.
    name: &'static str,
    shape: Shape,
    text: &'static str,
    optional: bool,
    /// A field with a default is optional in an argument and always present in a result.
    default: &'static str,
    /// A JSON literal that may appear instead, such as `null`.
    alternative: &'static str,
}

impl Field {
    const fn optional(self) -> Field {
        Field { optional: true, ..self }
    }

    const fn default(self, default: &'static str) -> Field {
        Field { default, ..self }
    }

    const fn or(self, alternative: &'static str) -> Field {
        Field { alternative, ..self }
    }
}

const fn field(name: &'static str, shape: Shape, text: &'static str) -> Field {
    Field { name, shape, text, optional: false, default: "", alternative: "" }
}

const fn string(name: &'static str, text: &'static str) -> Field {
    field(name, Shape::Plain(Kind::Str), text)
}

const fn hex(name: &'static str, text: &'static str) -> Field {
    field(name, Shape::Plain(Kind::Hex), text)
}

const fn number(name: &'static str, text: &'static str) -> Field {
    field(name, Shape::Plain(Kind::Num), text)
}

const fn amount(name: &'static str, text: &'static str) -> Field {
    field(name, Shape::Plain(Kind::Amount), text)
}

const fn boolean(name: &'static str, text: &'static str) -> Field {
    field(name, Shape::Plain(Kind::Bool), text)
}

const fn object(name: &'static str, text: &'static str, members: &'static [Field]) -> Field {
    field(name, Shape::Object(members), text)
}

const fn list(name: &'static str, text: &'static str, elements: &'static [Field]) -> Field {
    field(name, Shape::List(elements), text)
}

/// An object with no name or description of its own: a whole result, or an array element.
const fn record(members: &'static [Field]) -> Field {
    object("", "", members)
}

/// An array with no name or description of its own.
const fn array(elements: &'static [Field]) -> Field {
    list("", "", elements)
}

const fn inline(members: &'static [Field]) -> Field {
    field("", Shape::Inline(members), "")
}

const STRINGS: Shape = Shape::List(&[string("", "")]);
const HEXES: Shape = Shape::List(&[hex("", "")]);

const fn strings(name: &'static str, text: &'static str) -> Field {
    field(name, STRINGS, text)
}

const fn hexes(name: &'static str, text: &'static str) -> Field {
    field(name, HEXES, text)
}

/// The members of an object, with [`Shape::Inline`] expanded.
fn flatten(members: &'static [Field]) -> Vec<&'static Field> {
    let expand = |member: &'static Field| match member.shape {
        Shape::Inline(inner) => flatten(inner),
        _ => vec![member],
    };
    members.iter().flat_map(expand).collect()
}
