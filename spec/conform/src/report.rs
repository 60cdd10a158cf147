//! The results of a run, as text and as JUnit XML.

use std::time::Duration;
use std::{fmt, io};

use quick_xml::Writer;
use quick_xml::events::{BytesDecl, BytesText, Event};

use crate::cases::Case;
use crate::statements::statement;

/// The judgement of one case.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Verdict {
    /// The peer did all that the case expects.
    Passed,
    /// The case needs something that the peer may leave out, and does.
    Skipped {
        /// The missing part.
        reason: String,
    },
    /// The peer broke a statement, or could not be reached.
    Failed {
        /// One line about the difference from the expected behaviour.
        reason: String,
        /// The failed step, the last frames with their bytes, and the driver's standard error.
        details: String,
    },
}

/// A case that has run. It is displayed as a line, followed by the explanation of a failure.
#[derive(Debug)]
#[non_exhaustive]
pub struct Outcome {
    /// The case.
    pub case: &'static Case,
    /// The seed, if the case is a seeded one.
    pub seed: Option<u64>,
    /// Its judgement.
    pub verdict: Verdict,
    /// Its duration.
    pub time: Duration,
}

/// The outcomes of a run. It is displayed as a line with their numbers.
#[derive(Debug)]
#[non_exhaustive]
pub struct Report {
    /// The outcomes, in the order of the cases.
    pub outcomes: Vec<Outcome>,
    /// The duration of the run.
    pub time: Duration,
}

impl Outcome {
    fn seed_suffix(&self) -> String {
        self.seed.map(|seed| format!(", seed {seed}")).unwrap_or_default()
    }

    /// Quotes the case's statement, and any other that the reason names.
    fn explain(&self, reason: &str, details: &str) -> String {
        let own = self.case.statement;
        let named = reason.split(['(', ')', ',', ' ']).filter(|word| word.starts_with("NC-") && *word != own);
        let quotes =
            [own].into_iter().chain(named).filter_map(|id| Some(format!("[{id}] {}\n", statement(id)?)));
        format!("{}\n{reason}\n{details}", quotes.collect::<String>())
    }

    fn write_junit(&self, xml: &mut Writer<impl io::Write>) -> io::Result<()> {
        let element = xml.create_element("testcase").with_attributes([
            ("classname", &*self.case.profile.to_string()),
            ("name", &format!("{} {}{}", self.case.statement, self.case.title, self.seed_suffix())),
            ("time", &format!("{:.3}", self.time.as_secs_f64())),
        ]);
        match &self.verdict {
            Verdict::Passed => element.write_empty()?,
            Verdict::Skipped { reason } => element.write_inner_content(|xml| {
                xml.create_element("skipped").with_attribute(("message", &**reason)).write_empty().map(drop)
            })?,
            Verdict::Failed { reason, details } => element.write_inner_content(|xml| {
                let failure = xml.create_element("failure").with_attribute(("message", &**reason));
                failure.write_text_content(BytesText::new(&self.explain(reason, details))).map(drop)
            })?,
        };
        Ok(())
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = format!("{}{}", self.case, self.seed_suffix());
        match &self.verdict {
            Verdict::Passed => write!(out, "ok   {name}"),
            Verdict::Skipped { reason } => write!(out, "skip {name} ({reason})"),
            Verdict::Failed { reason, details } => {
                writeln!(out, "FAIL {name}")?;
                self.explain(reason, details).lines().try_for_each(|line| writeln!(out, "     {line}"))
            }
        }
    }
}

impl Report {
    /// The number of cases that passed.
    pub fn passed(&self) -> usize {
        self.outcomes.iter().filter(|outcome| outcome.verdict == Verdict::Passed).count()
    }

    /// The number of cases that failed.
    pub fn failed(&self) -> usize {
        self.outcomes.iter().filter(|outcome| matches!(outcome.verdict, Verdict::Failed { .. })).count()
    }

    /// The number of cases that were skipped.
    pub fn skipped(&self) -> usize {
        self.outcomes.len() - self.passed() - self.failed()
    }

    /// Writes one test suite, with the profiles as class names.
    ///
    /// # Errors
    /// Returns the errors of `out`.
    pub fn write_junit(&self, out: impl io::Write) -> io::Result<()> {
        let mut xml = Writer::new_with_indent(out, ' ', 2);
        xml.write_event(Event::Decl(BytesDecl::new("1.0", Some("UTF-8"), None)))?;
        let suite = xml.create_element("testsuite").with_attributes([
            ("name", "netchan-conform"),
            ("tests", &self.outcomes.len().to_string()),
            ("failures", &self.failed().to_string()),
            ("skipped", &self.skipped().to_string()),
            ("time", &format!("{:.3}", self.time.as_secs_f64())),
        ]);
        suite.write_inner_content(|xml| {
            self.outcomes.iter().try_for_each(|outcome| outcome.write_junit(xml))
        })?;
        xml.into_inner().flush()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (passed, failed, skipped) = (self.passed(), self.failed(), self.skipped());
        write!(out, "{passed} passed, {failed} failed, {skipped} skipped in {:.1} s", self.time.as_secs_f64())
    }
}
