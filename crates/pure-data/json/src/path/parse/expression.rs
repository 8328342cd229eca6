//! Reads the conditions of filters, and the expressions that compute values.
//!
//! ```text
//!  condition  test && test  test || test
//!  test       sum  sum == sum  sum in sum  !test
//!  sum        product + product  product - product
//!  product    signed * signed  signed / signed  signed % signed
//!  signed     operand  operand.function(arguments)  -signed  +signed
//!  operand    @steps  $steps  @steps~  $steps~  (condition)  function(arguments)  a JSON value  'string'
//! ```

use super::{Parsed, Parser};
use crate::limits::{DEPTH_MAX, FILTER_DEPTH_MAX};
use crate::path::syntax::{
    Aggregate, Binary, Call, Comparison, Expression, Function, Operator, PathSegment, Query, Selector, Tilde,
    Unary,
};
use crate::text;
use crate::value::{Limits, Value};

const OPERAND: &str = "'@', '$', <function>, <string>, <number>, <array>, <object>, true, false, null";
const LITERAL_LIMITS: Limits = Limits { depth: DEPTH_MAX, ..Limits::STORED };

/// A longer sign comes before the sign that begins it.
const OPERATORS: [(&str, Operator); 15] = [
    ("==", Operator::Equal),
    ("!=", Operator::NotEqual),
    ("<=", Operator::LessOrEqual),
    (">=", Operator::GreaterOrEqual),
    ("=~", Operator::Matches),
    ("<", Operator::Less),
    (">", Operator::Greater),
    ("in", Operator::In),
    ("nin", Operator::NotIn),
    ("subsetof", Operator::SubsetOf),
    ("anyof", Operator::AnyOf),
    ("noneof", Operator::NoneOf),
    ("sizeof", Operator::Size),
    ("size", Operator::Size),
    ("empty", Operator::Empty),
];

const FUNCTIONS: [(&str, Function); 19] = [
    ("length", Function::Length),
    ("count", Function::Count),
    ("value", Function::Value),
    ("match", Function::Match),
    ("search", Function::Search),
    ("keys", Function::Keys),
    ("concat", Function::Concat),
    ("first", Function::First),
    ("last", Function::Last),
    ("index", Function::Index),
    ("append", Function::Append),
    ("abs", Function::Unary(Unary::Absolute)),
    ("ceiling", Function::Unary(Unary::Ceiling)),
    ("floor", Function::Unary(Unary::Floor)),
    ("min", Function::Aggregate(Aggregate::Minimum)),
    ("max", Function::Aggregate(Aggregate::Maximum)),
    ("sum", Function::Aggregate(Aggregate::Sum)),
    ("avg", Function::Aggregate(Aggregate::Average)),
    ("stddev", Function::Aggregate(Aggregate::Deviation)),
];

impl Parser<'_> {
    pub(super) fn condition(&mut self) -> Parsed<Expression> {
        if self.depth == FILTER_DEPTH_MAX {
            return Err("<fewer nested filters and parentheses>");
        }
        self.depth += 1;
        let condition =
            self.list("||", |parser| parser.list("&&", Self::test, Expression::All), Expression::Any);
        self.depth -= 1;
        condition
    }

    pub(super) fn sum(&mut self) -> Parsed<Expression> {
        self.series(&[("+", Binary::Add), ("-", Binary::Subtract)], |parser| {
            let signs = [("*", Binary::Multiply), ("/", Binary::Divide), ("%", Binary::Remainder)];
            parser.series(&signs, Self::signed)
        })
    }

    fn test(&mut self) -> Parsed<Expression> {
        let mut negations = 0;
        while self.take_token("!") {
            negations += 1;
        }
        let mut test = self.sum()?;
        if let Some((_, operator)) = OPERATORS.into_iter().find(|(sign, _)| self.take_token(sign)) {
            test = Expression::Comparison(Box::new(Comparison { left: test, operator, right: self.sum()? }));
        }
        self.conditions += 1;
        // Two negations turn a path into a test. Each further pair changes nothing.
        for _ in 0..negations.min(2 - negations % 2) {
            test = Expression::Not(Box::new(test));
        }
        Ok(test)
    }

    /// Reads items with operators of the same precedence between them.
    fn series(
        &mut self,
        signs: &[(&str, Binary)],
        item: fn(&mut Self) -> Parsed<Expression>,
    ) -> Parsed<Expression> {
        let first = item(self)?;
        let mut calls = Vec::new();
        while let Some((_, function)) = signs.iter().find(|(sign, _)| self.take_token(sign)) {
            calls.push(Call { function: Function::Binary(*function), arguments: vec![item(self)?] });
        }
        self.conditions += calls.len();
        Ok(first.with_calls(calls))
    }

    fn signed(&mut self) -> Parsed<Expression> {
        let mut sign = None;
        loop {
            self.skip_space();
            sign = Some(match self.rest() {
                // The sign is a part of the literal.
                [b'-', b'0'..=b'9', ..] => break,
                [b'-', ..] if sign == Some(Unary::Minus) => Unary::Plus,
                [b'-', ..] => Unary::Minus,
                [b'+', ..] => sign.unwrap_or(Unary::Plus),
                _ => break,
            });
            self.at += 1;
        }
        let mut calls = Vec::new();
        let operand = self.operand(&mut calls)?;
        while self.take_token(".") {
            let function = self.function().ok_or("<function>")?;
            calls.push(Call { function, arguments: self.arguments()? });
        }
        calls.extend(sign.map(|sign| Call::without_arguments(Function::Unary(sign))));
        self.conditions += calls.len();
        Ok(operand.with_calls(calls))
    }

    /// Reads an operand. If it is a call, returns its first argument and adds the call to the list.
    fn operand(&mut self, calls: &mut Vec<Call>) -> Parsed<Expression> {
        if self.take("(") {
            let inner = self.condition()?;
            return if self.take_token(")") { Ok(inner) } else { Err("<operator>, ')'") };
        }
        if self.take("$") {
            self.has_root = true;
            return self.query(true, calls);
        }
        if self.filters > 0 && self.take("@") {
            return self.query(false, calls);
        }
        let Some(function) = self.function() else { return self.literal().map(Expression::Literal) };
        let mut arguments = self.arguments()?;
        if arguments.is_empty() {
            // Such a call gives no value, and neither does this sign.
            calls.push(Call::without_arguments(Function::Unary(Unary::Plus)));
            return Ok(Expression::Literal(Value::of_string(b"")));
        }
        let first = arguments.remove(0);
        calls.push(Call { function, arguments });
        Ok(first)
    }

    /// Reads the steps after `$` or `@`, and a `~` after them.
    fn query(&mut self, is_absolute: bool, calls: &mut Vec<Call>) -> Parsed<Expression> {
        let start = self.at;
        let mut query = Query { is_absolute, steps: self.steps(Vec::new())? };
        if self.text[start..self.at].trim_ascii_end().ends_with(b"~")
            && let Some(PathSegment { descends, selector: Selector::Name(name) }) = query.steps.last()
            && let [name @ .., b'~'] = &name[..]
            && !name.is_empty()
        {
            let object = PathSegment { descends: *descends, selector: Selector::Name(name.into()) };
            let field = query.steps.remove(query.steps.len() - 1);
            return Ok(Expression::Tilde(Box::new(Tilde { parents: query, field, object })));
        }
        if self.take("~") {
            calls.push(Call::without_arguments(Function::Keys));
        }
        Ok(Expression::Query(query))
    }

    /// Reads the name of a function and its `(`, if they follow.
    fn function(&mut self) -> Option<Function> {
        let rest = self.rest();
        let is_next =
            |name: &str| rest.strip_prefix(name.as_bytes()).is_some_and(|rest| rest.starts_with(b"("));
        let (name, function) = FUNCTIONS.into_iter().find(|(name, _)| is_next(name))?;
        self.at += name.len() + 1;
        Some(function)
    }

    /// Reads the arguments after `(`, and the `)`.
    fn arguments(&mut self) -> Parsed<Vec<Expression>> {
        let mut arguments = Vec::new();
        while !self.take_token(")") {
            if !arguments.is_empty() && !self.take(",") {
                return Err("<operator>, ',', ')'");
            }
            arguments.push(self.condition()?);
        }
        Ok(arguments)
    }

    fn literal(&mut self) -> Parsed<Value> {
        if let Some(text) = self.string()? {
            return Ok(Value::of_string(&text));
        }
        let start = self.at;
        let text = match self.rest() {
            [b'[' | b'{', ..] => self.container_text()?,
            _ => self.take_while(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte)).to_vec(),
        };
        let parsed = text::Parser::new(&text, LITERAL_LIMITS, None).parse_bytes();
        let value = parsed.inspect_err(|_| self.at = start).or(Err(OPERAND))?.value;
        // An operator such as `in` compares with each element.
        self.conditions += value.node().count();
        Ok(value)
    }

    /// Reads an array or an object, and gives its strings the form of JSON.
    fn container_text(&mut self) -> Parsed<Vec<u8>> {
        let mut text = Vec::new();
        let mut depth = 0;
        loop {
            if let Some(string) = self.string()? {
                text.extend(Value::of_string(&string).node().to_text());
                continue;
            }
            let byte = *self.rest().first().ok_or("']', '}'")?;
            self.at += 1;
            text.push(byte);
            match byte {
                b'[' | b'{' => depth += 1,
                b']' | b'}' if depth == 1 => return Ok(text),
                b']' | b'}' => depth -= 1,
                _ => {}
            }
        }
    }
}
