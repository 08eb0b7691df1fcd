//! Finds the functions of a source file in its tokens. Unlike a parser, this also finds those within macros.

use std::collections::BTreeMap;

use proc_macro2::{Delimiter, Group, Span, TokenStream, TokenTree};

/// The items of one file that matter for coverage.
#[derive(Debug, Default)]
pub(super) struct Outline {
    /// An inner function follows its outer one.
    pub(super) functions: Vec<Function>,
    /// The names in declarations such as `#[cfg(test)] mod tests;`.
    pub(super) test_modules: Vec<String>,
}

#[derive(Debug)]
pub(crate) struct Function {
    /// With the name of its type or trait, if it has one.
    pub(crate) name: String,
    /// The line of `fn`.
    pub(crate) line: u32,
    /// That line, and those of the body with more than punctuation and `else`. Compilers give a closing brace to the code
    /// of several branches, so its count would mislead.
    ///
    /// Each line maps to the first column whose code counts. In a match arm, that is the column of the `=>`, because a
    /// pattern is tested even if its arm does not run. On any other line, it is 0.
    pub(crate) lines: BTreeMap<u32, u32>,
    pub(crate) is_test: bool,
    /// Whether a binary can lack it although it is used: it is `const`, below `#[cfg]`, or within a macro.
    pub(crate) is_conditional: bool,
}

/// The facts that an item inherits.
#[derive(Clone, Default)]
struct Context {
    /// The type or the trait of an `impl` or a `trait`.
    owner: Option<String>,
    /// The index of the innermost function.
    function: Option<usize>,
    is_test: bool,
    is_conditional: bool,
}

impl Outline {
    /// `None` if the text has no valid tokens.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let tokens: TokenStream = text.parse().ok()?;
        let mut outline = Self::default();
        outline.visit(tokens, &Context::default());
        Some(outline)
    }

    fn visit(&mut self, tokens: TokenStream, outer: &Context) {
        let tokens: Vec<TokenTree> = tokens.into_iter().collect();
        // Attributes and keywords apply until the end of their item.
        let (mut item, mut rest) = (outer.clone(), &tokens[..]);
        while let [first, later @ ..] = rest {
            rest = later;
            match (first, later) {
                (TokenTree::Punct(sign), [TokenTree::Group(attribute), later @ ..])
                    if sign.as_char() == '#' && attribute.delimiter() == Delimiter::Bracket =>
                {
                    item.apply(attribute);
                    rest = later;
                }
                (TokenTree::Punct(sign), [TokenTree::Punct(next), ..])
                    if sign.as_char() == '=' && next.as_char() == '>' =>
                {
                    if let Some(index) = item.function {
                        let start = self.functions[index].lines.entry(line_of(sign.span())).or_default();
                        if *start == 0 {
                            *start = u32::try_from(sign.span().start().column + 1).unwrap_or(u32::MAX);
                        }
                    }
                }
                (TokenTree::Punct(sign), _) if sign.as_char() == ';' => item = outer.clone(),
                (TokenTree::Punct(sign), _) => item.is_conditional |= sign.as_char() == '!',
                // A name follows, unless this is the type of a pointer.
                (TokenTree::Ident(word), [TokenTree::Ident(_) | TokenTree::Punct(_), ..]) if word == "fn" => {
                    let (signature, body) = split_at_body(later);
                    body.inspect(|body| self.visit_function(word.span(), signature, body, &item));
                    rest = later.get(signature.len() + 1..).unwrap_or_default();
                    item = outer.clone();
                }
                (TokenTree::Ident(word), [TokenTree::Ident(name), TokenTree::Punct(_), ..])
                    if word == "mod" && item.is_test =>
                {
                    self.test_modules.push(name.to_string());
                }
                (TokenTree::Ident(word), _) if word == "impl" || word == "trait" => {
                    item.owner = owner(split_at_body(later).0, word == "trait");
                    item.function = None;
                }
                (TokenTree::Ident(word), _) if word == "const" => item.is_conditional = true,
                (TokenTree::Ident(word), _) if word == "else" => {}
                (TokenTree::Ident(_) | TokenTree::Literal(_), _) => {
                    item.function.inspect(|index| {
                        _ = self.functions[*index].lines.entry(line_of(first.span())).or_default();
                    });
                }
                (TokenTree::Group(group), _) => {
                    self.visit(group.stream(), &item);
                    if group.delimiter() == Delimiter::Brace {
                        item = outer.clone();
                    }
                }
            }
        }
    }

    fn visit_function(&mut self, keyword: Span, signature: &[TokenTree], body: &Group, item: &Context) {
        let name = signature
            .iter()
            .find(|token| matches!(token, TokenTree::Ident(_)))
            .map_or_default(ToString::to_string);
        let name = item.owner.as_ref().map_or_default(|owner| format!("{owner}::")) + &name;
        let line = line_of(keyword);
        let Context { is_test, is_conditional, .. } = *item;
        let context = Context { owner: None, function: Some(self.functions.len()), ..*item };
        self.functions.push(Function { name, line, lines: [(line, 0)].into(), is_test, is_conditional });
        self.visit(body.stream(), &context);
    }
}

impl Context {
    fn apply(&mut self, attribute: &Group) {
        let text = attribute.stream().to_string().replace(' ', "");
        let name = text.split('(').next().unwrap_or_default();
        self.is_conditional |= name == "cfg";
        self.is_test |= name == "test"
            || name.ends_with("::test")
            || text == "cfg(test)"
            || text.starts_with("cfg(all(test,");
    }
}

/// The tokens before the braces or the semicolon of an item, and the contents of the braces.
fn split_at_body(tokens: &[TokenTree]) -> (&[TokenTree], Option<&Group>) {
    for (index, token) in tokens.iter().enumerate() {
        match token {
            TokenTree::Punct(sign) if sign.as_char() == ';' => return (&tokens[..index], None),
            // Braces before `>` or `,` are a generic argument.
            TokenTree::Group(group)
                if group.delimiter() == Delimiter::Brace
                    && !matches!(tokens.get(index + 1), Some(TokenTree::Punct(it)) if ">,".contains(it.as_char())) =>
            {
                return (&tokens[..index], Some(group));
            }
            _ => {}
        }
    }
    (tokens, None)
}

/// The name of the trait, or of the type, in the header of a `trait` or an `impl`.
fn owner(header: &[TokenTree], is_trait: bool) -> Option<String> {
    let (mut depth, mut is_after_minus, mut name) = (0_u32, false, None);
    for token in header {
        match token {
            TokenTree::Punct(sign) if sign.as_char() == '<' => depth += 1,
            TokenTree::Punct(sign) if sign.as_char() == '>' && !is_after_minus => {
                depth = depth.saturating_sub(1);
            }
            TokenTree::Ident(word) if is_trait => return Some(word.to_string()),
            TokenTree::Ident(word) if word == "where" => break,
            TokenTree::Ident(word) if depth == 0 => {
                name = Some(word.to_string()).filter(|word| word != "for");
            }
            _ => {}
        }
        is_after_minus = matches!(token, TokenTree::Punct(sign) if sign.as_char() == '-');
    }
    name
}

fn line_of(span: Span) -> u32 {
    u32::try_from(span.start().line).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::Outline;

    #[test]
    fn functions_have_their_owners_their_lines_and_their_conditions() {
        let text = "\
            impl<F: Fn() -> u8> fmt::Debug for log::Log<F> where F: Clone {
                fn open(call: fn(u8)) -> Array<{ 1 }> {
                    if call() {
                        fn inner() {}
                    } else {
                        \"fn text() {}\"
                    }
                }
            }
            trait Disk: Sized { fn sync(); fn flush() {} }
            cfg_rt! { pub fn spawn() {} }
            const fn size() {}
            #[cfg(test)] mod tests;
            #[cfg(test)] mod more { fn helper() {} }
            #[tokio::test] async fn works() {}
            fn last() {}";
        let outline = Outline::parse(text).unwrap();
        let found = outline.functions.iter().map(|it| (&*it.name, it.line, it.is_test, it.is_conditional));
        let expected = [
            ("Log::open", 2, false, false),
            ("inner", 4, false, false),
            ("Disk::flush", 10, false, false),
            ("spawn", 11, false, true),
            ("size", 12, false, true),
            ("helper", 14, true, true),
            ("works", 15, true, false),
            ("last", 16, false, false),
        ];
        assert_eq!(found.collect::<Vec<_>>(), expected);
        assert_eq!(outline.functions[0].lines, [(2, 0), (3, 0), (6, 0)].into());
        assert_eq!(outline.test_modules, ["tests"]);
    }
}
