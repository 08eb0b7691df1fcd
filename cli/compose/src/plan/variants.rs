//! The plans for all combinations of the values in `x-samestep.vary`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use super::images::Cache;
use super::{Loader, Located, Plan, Result};
use crate::file::{Selection, Varied};

#[derive(Debug)]
pub(crate) struct Variants {
    /// By the indices of their values. The first has the defaults.
    plans: BTreeMap<Vec<usize>, Arc<Plan>>,
}

impl Variants {
    pub(crate) fn single(plan: Plan) -> Self {
        Self { plans: [(Vec::new(), Arc::new(plan))].into() }
    }

    /// `selection` must be complete.
    pub(crate) fn load(
        selection: &Selection,
        variables: &BTreeMap<String, String>,
        hidden: &[PathBuf],
        print: &mut dyn FnMut(&str),
    ) -> Result<Self> {
        let mut printed = BTreeSet::new();
        let print = &mut |line: &str| {
            if printed.insert(line.to_owned()) {
                print(line);
            }
        };
        let mut loader = Loader { selection, variables, hidden, print, images: Cache::default() };
        let default = Arc::new(loader.load(&[])?);
        let mut choices = combinations(&default.varied).into_iter();
        let mut plans = BTreeMap::from_iter(choices.next().zip(Some(Arc::clone(&default))));
        for choice in choices {
            let located =
                |error| Located(format!("if {}", changes(&default.varied, &choice).join(" and ")), error);
            let plan = loader.load(&choice).map_err(located)?;
            let names = |plan: &Plan| plan.containers.iter().map(|it| it.name.clone()).collect::<Vec<_>>();
            if names(&plan) != names(&default) || plan.varied != default.varied {
                let text = "the file has other services or other values: `vary` can change neither, so use a second file";
                return Err(located(text.into()).into());
            }
            plans.insert(choice, Arc::new(plan));
        }
        let variants = Self { plans };
        for (_, Varied { name, .. }) in
            default.varied.iter().enumerate().filter(|(index, _)| !variants.depends_on(*index))
        {
            (loader.print)(&format!(
                "warning: the values of {name} in `vary` change no service and no setting"
            ));
        }
        Ok(variants)
    }

    /// Whether the variable at `index` makes a difference in any combination.
    fn depends_on(&self, index: usize) -> bool {
        let text = |plan: &Plan| format!("{:?}", (&plan.containers, &plan.settings));
        self.plans.iter().filter(|(choice, _)| choice[index] > 0).any(|(choice, plan)| {
            let mut with_default = choice.clone();
            with_default[index] = 0;
            text(plan) != text(self.plan(&with_default))
        })
    }

    pub(crate) fn default_plan(&self) -> &Arc<Plan> {
        self.plans().next().expect("each file must have a plan")
    }

    pub(crate) fn plans(&self) -> impl Iterator<Item = &Arc<Plan>> {
        self.plans.values()
    }

    /// `choice` has the index of each variable's value.
    pub(crate) fn plan(&self, choice: &[usize]) -> &Arc<Plan> {
        &self.plans[choice]
    }
}

/// A sentence for each variable that does not have its default.
pub(super) fn changes(varied: &[Varied], choice: &[usize]) -> Vec<String> {
    let shown = |value: &String| if value.is_empty() { "empty".to_owned() } else { value.clone() };
    let sentence = |(Varied { name, written: values, .. }, index): (&Varied, &usize)| {
        format!("{name} is {} instead of {}", shown(&values[*index]), shown(&values[0]))
    };
    varied.iter().zip(choice).filter(|(_, index)| **index > 0).map(sentence).collect()
}

/// Each value of each variable in words, with whether `choice` has it.
pub(super) fn values(varied: &[Varied], choice: &[usize]) -> Vec<(String, bool)> {
    let mut all = Vec::new();
    for (variable, Varied { name, written: values, .. }) in varied.iter().enumerate() {
        let chosen = choice.get(variable).copied().unwrap_or(0);
        all.extend(
            values.iter().enumerate().map(|(index, value)| (format!("{name}={value}"), index == chosen)),
        );
    }
    all
}

/// In ascending order.
fn combinations(varied: &[Varied]) -> Vec<Vec<usize>> {
    varied.iter().fold(vec![Vec::new()], |starts, variable| {
        let longer =
            |start: Vec<usize>| (0..variable.values.len()).map(move |index| [&start[..], &[index]].concat());
        starts.into_iter().flat_map(longer).collect()
    })
}
