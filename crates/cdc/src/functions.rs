//! The functions of a node's extensions, which a view can call although the schema does not have them.

use std::sync::Arc;

use tidewater_expr::{EvalContext, FunctionServices, ScalarFunction};

#[derive(Clone, Default)]
pub(crate) struct Functions(pub Vec<Arc<ScalarFunction>>);

impl Functions {
    /// Returns a context in which a view can be bound.
    pub(crate) fn context(&self) -> EvalContext {
        let services: Arc<dyn FunctionServices> = Arc::new(self.clone());
        // Without services, binding does not see the placeholders below.
        EvalContext { services: (!self.0.is_empty()).then_some(services), ..EvalContext::default() }
    }
}

/// No query is executed, so the other methods return placeholders.
impl FunctionServices for Functions {
    fn extension_function(&self, name: &str) -> Option<Arc<ScalarFunction>> {
        self.0.iter().find(|function| function.name().eq_ignore_ascii_case(name)).cloned()
    }

    fn variable(&self, _name: &str) -> Option<Arc<str>> {
        None
    }

    fn normalize(&self, _statement: &str) -> (String, String) {
        Default::default()
    }

    fn start_ts(&self) -> u64 {
        0
    }

    fn runs_schema_changes(&self) -> bool {
        false
    }
}
