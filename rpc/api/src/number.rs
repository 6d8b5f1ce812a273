//! Numbers that are written digit by digit, never through a float.

use serde::ser::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;

fn write<S: Serializer>(digits: String, out: S) -> Result<S::Ok, S::Error> {
    RawValue::from_string(digits).map_err(S::Error::custom)?.serialize(out)
}

/// A number with three decimals, held in thousandths.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Decimal<const PADDED: bool = true>(pub u64);

impl<const PADDED: bool> Decimal<PADDED> {
    /// The number itself.
    pub fn value(self) -> f64 {
        self.0 as f64 / 1e3
    }
}

impl<const PADDED: bool> Serialize for Decimal<PADDED> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        write(if PADDED { format!("{}.{:03}", self.0 / 1_000, self.0 % 1_000) } else { self.value().to_string() }, out)
    }
}

impl<'de, const PADDED: bool> Deserialize<'de> for Decimal<PADDED> {
    fn deserialize<D: Deserializer<'de>>(number: D) -> Result<Self, D::Error> {
        Ok(Self((f64::deserialize(number)? * 1e3).round() as u64))
    }
}

/// Amounts in BTC with eight decimals, for `#[serde(with)]`.
pub mod money {
    use bitcoin::{Amount, SignedAmount};
    use serde::{Deserialize, Deserializer, Serializer};

    /// An amount, or an optional one.
    pub trait Money {
        /// The amount in satoshis, if there is one.
        fn sats(&self) -> Option<i128>;
        /// The inverse of [`Self::sats`].
        fn of_sats(sats: Option<i64>) -> Self;
    }

    impl Money for Amount {
        fn sats(&self) -> Option<i128> {
            Some(self.to_sat().into())
        }

        fn of_sats(sats: Option<i64>) -> Self {
            Self::from_sat(sats.unwrap_or_default().unsigned_abs())
        }
    }

    impl Money for SignedAmount {
        fn sats(&self) -> Option<i128> {
            Some(self.to_sat().into())
        }

        fn of_sats(sats: Option<i64>) -> Self {
            Self::from_sat(sats.unwrap_or_default())
        }
    }

    impl<T: Money> Money for Option<T> {
        fn sats(&self) -> Option<i128> {
            self.as_ref()?.sats()
        }

        fn of_sats(sats: Option<i64>) -> Self {
            sats.map(|_| T::of_sats(sats))
        }
    }

    /// Writes an amount as Bitcoin Core does.
    pub fn serialize<S: Serializer>(amount: &impl Money, out: S) -> Result<S::Ok, S::Error> {
        let Some(sats) = amount.sats() else { return out.serialize_none() };
        let sign = if sats < 0 { "-" } else { "" };
        super::write(format!("{sign}{}.{:08}", sats.abs() / 100_000_000, sats.abs() % 100_000_000), out)
    }

    /// Reads an amount. A double resolves every satoshi of 21 million BTC.
    pub fn deserialize<'de, T: Money, D: Deserializer<'de>>(number: D) -> Result<T, D::Error> {
        Ok(T::of_sats(Option::<f64>::deserialize(number)?.map(|btc| (btc * 1e8).round() as i64)))
    }
}
