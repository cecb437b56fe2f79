//! The aggregate ST_Collect.
//!
//! [`AggregateFunction`] is exhaustive and cannot gain a variant. The tree therefore holds the call as a scalar
//! function of an aggregate: `st_collect(JSON_ARRAYAGG(HEX(geometry)), distinct)`. It is printed as it was written.

use std::fmt;

use crate::ast::{
    AggregateCall, AggregateFunction, Expr, FunctionCall, Literal, WindowCall, WindowFunction, WindowSpec,
};

/// `ST_Collect([DISTINCT] geometry) [OVER window]`.
pub(crate) struct Collect {
    pub geometry: Expr,
    pub distinct: bool,
    pub over: Option<WindowSpec>,
}

impl Collect {
    pub(crate) fn into_expr(self) -> Expr {
        let call =
            |name: &str, args| Expr::Function(FunctionCall { schema: None, name: name.to_owned(), args });
        let group = AggregateCall {
            function: AggregateFunction::JsonArrayAgg,
            distinct: false,
            args: vec![call("hex", vec![self.geometry])],
            order_by: Vec::new(),
            separator: None,
        };
        let group = match self.over {
            Some(over) => {
                Expr::Window(Box::new(WindowCall { function: WindowFunction::Aggregate(group), over }))
            }
            None => Expr::Aggregate(Box::new(group)),
        };
        call("st_collect", vec![group, Expr::Literal(Literal::Bool(self.distinct))])
    }

    /// The inverse of [`Self::into_expr`].
    pub(crate) fn from_call(call: &FunctionCall) -> Option<Self> {
        let ("st_collect", [group, Expr::Literal(Literal::Bool(distinct))]) =
            (call.name.as_str(), &call.args[..])
        else {
            return None;
        };
        let (group, over) = match group {
            Expr::Aggregate(group) => (&**group, None),
            Expr::Window(window) => match &window.function {
                WindowFunction::Aggregate(group) => (group, Some(window.over.clone())),
                WindowFunction::Call { .. } => return None,
            },
            _ => return None,
        };
        let [Expr::Function(hex)] = &group.args[..] else { return None };
        Some(Self { geometry: hex.args.first()?.clone(), distinct: *distinct, over })
    }
}

impl fmt::Display for Collect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ST_COLLECT({}{})", if self.distinct { "DISTINCT " } else { "" }, self.geometry)?;
        self.over.iter().try_for_each(|over| over.write_over(f))
    }
}
