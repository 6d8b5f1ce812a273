//! Comparing a policy with the one in force.

use super::*;

pub(super) const PAGES: &[Page] = &[page("comparesigningpolicy")
    .details(&["Nothing is changed. A rule is listed unless one current rule provably allows all that it does, so a \
                rule that only several current rules cover together is listed too."])
    .params(&[param("policy", "The policy, as for setsigningpolicy.").contents(Shape::Object(policy::POLICY))])
    .returns(&[record(&[
        number("version", "The version of the policy in force."),
        strings("loosens", "A sentence for each weakened safeguard. Empty if the policy allows nothing new."),
    ])])
    .examples(&[r#"[{"rules":[{"name":"all","action":"ask"}]}]"#])];
