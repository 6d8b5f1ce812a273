//! The emergency stop.

use super::*;

const WALLET: Field = string("wallet", "The wallet's name.");

pub(super) const PAGES: &[Page] = &[
    page("freezewallet")
        .details(&[
            "Every member that hears of the freeze stops signing until its own administrator runs unfreezewallet. New \
             payments fail, and those that wait for approval keep waiting. Transactions that are already signed stay \
             valid. Members can still be suspended and removed.",
            "The wallet may be locked or unloaded. The call waits up to about two seconds for the other members, and \
             warns of each that has not confirmed. A member that has suspended this one ignores the freeze.",
        ])
        .params(&[param("reason", "A note that all members see. It is cut to 500 characters.")])
        .returns(&[record(&[WALLET, boolean("frozen", "Always true."), WARNINGS])])
        .examples(&[r#"["unknown payments"]"#]),
    page("unfreezewallet")
        .details(&["The other members stay frozen until their administrators do the same; the warnings name them. \
                    Waiting payments then continue, so first reject those that must not be paid."])
        .returns(&[record(&[WALLET, boolean("frozen", "Always false."), WARNINGS])])
        .examples(&["[]"]),
];
