//! Comparing a policy with the one in force.

use super::*;

pub(super) const PAGES: &[Page] = &[
    page("comparesigningpolicy")
        .details(&[
            "Nothing is changed. A rule is listed unless one current rule provably allows all that it does, so a \
                rule that only several current rules cover together is listed too.",
        ])
        .params(&[param("policy", "The policy, as for setsigningpolicy.").contents(Shape::Object(policy::POLICY))])
        .returns(&[record(&[
            number("version", "The version of the policy in force."),
            strings("loosens", "A sentence for each weakened safeguard. Empty if the policy allows nothing new."),
            number("delay", "The seconds that the loosening would wait, if the policy in force has loosening_delay.")
                .optional(),
        ])])
        .examples(&[r#"[{"rules":[{"name":"all","action":"ask"}]}]"#]),
    page("cancelpolicychange")
        .details(&[
            "What the change has already tightened stays. The call fails with error -4 if no change is scheduled.",
        ])
        .returns(&[record(&[
            policy::VERSION,
            field("policy", Shape::Plain(Kind::Obj), "The policy in force."),
            policy::LIMITS_WORTH,
            policy::LIMITS_USED,
        ])]),
];
