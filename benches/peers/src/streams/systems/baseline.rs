//! netchan as another build of this program has it, so that two versions can be measured in turns.

use std::path::{Path, PathBuf};

use anyhow::{Result, bail};

use super::{About, Case, Setup, Sink, Source, System, Tally};

pub struct Baseline {
    system: &'static dyn System,
    program: PathBuf,
    id: &'static str,
    name: &'static str,
}

impl Baseline {
    /// `system` in the build `program`, whose file name tells it from the others.
    pub fn of(system: &'static dyn System, program: &Path) -> &'static dyn System {
        let (About { id, name, .. }, label) =
            (system.about(), program.file_name().unwrap_or_default().display());
        let (id, name) = (format!("{id}@{label}").leak(), format!("{name} {label}").leak());
        Box::leak(Box::new(Baseline { system, program: program.into(), id, name }))
    }
}

impl System for Baseline {
    fn about(&self) -> About {
        About { id: self.id, name: self.name, ..self.system.about() }
    }

    fn lacks(&self, case: &Case) -> Option<&'static str> {
        self.system.lacks(case)
    }

    fn clients(&self) -> (&Path, &'static str) {
        (&self.program, self.system.about().id)
    }

    fn send(&self, _: &Setup, _: &mut Source) -> Result<()> {
        bail!("the other build sends")
    }

    fn receive(&self, _: &Setup, _: &Sink) -> Result<Vec<Tally>> {
        bail!("the other build receives")
    }
}
