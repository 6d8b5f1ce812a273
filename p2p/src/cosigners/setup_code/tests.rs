#![allow(clippy::unwrap_used, clippy::panic)]

use bitcoin::ScriptBuf;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{Rng, SeedableRng};

use super::*;
use crate::cosigners::Identity;

const SEEDS: u64 = 300;
const ONION_NAME: &str = "pg6mmjiyjmcrsslvykfwnntlaru7p5svn6y2ymmju6nubxndf4pscryd";
/// BIP325's challenge of the default signet.
const DEFAULT_CHALLENGE: &str = "512103ad5e0edad18cb1f0fc0d28a3d4f1f3e445640337489abb10404f2d1e086be430210359ef5021964fe2\
                                 2d6f8e05b2463c9540ce96883fe3b278760f048f5189f2e6c452ae";

fn signet(challenge: &str) -> ChainId {
    ChainId::signet(&ScriptBuf::from_hex(challenge).unwrap())
}

fn alice(chain: ChainId) -> SetupCode {
    let address = parse_remote("192.0.2.1", Some(default_port(chain.network()))).unwrap();
    SetupCode::new(chain, Identity::from_seed([1; 32]).public_key(), "alice".parse().ok(), [address])
}

fn random_address(rng: &mut StdRng, network: Network) -> Multiaddr {
    let port = if rng.r#gen() { default_port(network) } else { rng.gen_range(1..=u16::MAX) };
    let text = match rng.gen_range(0..4) {
        0 => format!("/ip4/{}/tcp/{port}", Ipv4Addr::from(rng.r#gen::<u32>())),
        1 => format!("/ip6/{}/tcp/{port}", Ipv6Addr::from(rng.r#gen::<u128>())),
        2 => format!("/onion3/{ONION_NAME}:{port}"),
        _ => {
            let kind = ["dns", "dns4", "dns6"].choose(rng).unwrap();
            format!("/{kind}/{}example/tcp/{port}", "host.".repeat(rng.gen_range(0..49)))
        }
    };
    text.parse().unwrap()
}

fn random_code(rng: &mut StdRng) -> SetupCode {
    let chain = NETWORKS.get(rng.gen_range(0..=NETWORKS.len())).copied().map(ChainId::from);
    let chain = chain.unwrap_or_else(|| ChainId::signet_with_magic(rng.r#gen()));
    let name: String = (0..rng.gen_range(0..=32)).map(|_| *['a', 'Z', '7', 'ü', '-'].choose(rng).unwrap()).collect();
    let addresses: Vec<_> = (0..rng.gen_range(0..10)).map(|_| random_address(rng, chain.network())).collect();
    SetupCode::new(chain, rng.r#gen(), name.parse().ok(), addresses)
}

#[test]
fn every_code_round_trips_and_every_typo_or_cut_is_refused() {
    for seed in 0..SEEDS {
        let rng = &mut StdRng::seed_from_u64(seed);
        let code = random_code(rng);
        let text = code.to_string();
        assert!(text.starts_with(PREFIX) && text.bytes().all(|byte| byte.is_ascii_alphanumeric()), "seed {seed}");
        for form in [text.clone(), format!(" \t{text}\r\n"), format!("\"{text}\","), text.to_uppercase()] {
            assert_eq!(form.parse().as_ref(), Ok(&code), "seed {seed}");
        }
        let cut = &text[..rng.gen_range(PREFIX.len()..text.len())];
        assert_eq!(cut.parse::<SetupCode>(), Err(SetupCodeError::Truncated), "seed {seed}");
        for edit in 0..4 {
            let mut typed = text.clone().into_bytes();
            let at = rng.gen_range(0..typed.len() - 1);
            let key = *b"abcdefghijklmnopqrstuvwxyz0123456789".choose(rng).unwrap();
            match edit {
                0 => typed[at] = key,
                1 => typed.insert(at, key),
                2 => typed.swap(at, at + 1),
                _ => drop(typed.remove(at)),
            }
            let typed = String::from_utf8(typed).unwrap();
            assert!(SetupCode::is_meant(&typed), "seed {seed}: {typed}");
            assert!(typed == text || typed.parse::<SetupCode>().is_err(), "seed {seed}: {typed}");
        }
    }
}

#[test]
fn altered_contents_with_a_valid_checksum_yield_only_safe_values() {
    let mut accepted = 0;
    for seed in 0..SEEDS * 4 {
        let rng = &mut StdRng::seed_from_u64(seed);
        let mut payload = random_code(rng).payload();
        *payload.choose_mut(rng).unwrap() = rng.r#gen();
        let Ok(code) = bech32::encode::<Bech32m>(HRP, &payload).unwrap().parse::<SetupCode>() else { continue };
        accepted += 1;
        assert_eq!(code.to_string().parse().as_ref(), Ok(&code), "seed {seed}");
        for address in code.addresses() {
            assert!(address.to_string().bytes().all(|byte| byte.is_ascii_graphic()), "seed {seed}: {address:?}");
        }
    }
    assert!((100..SEEDS * 4).contains(&accepted), "{accepted}");
}

#[test]
fn a_wrapped_code_is_read_unless_a_line_is_missing() {
    let (own, chain) = (Identity::generate().peer_id(), ChainId::from(Network::Regtest));
    let code = alice(chain);
    let text = code.to_string();
    let lines = [&text[..5], &text[5..40], &text[40..72], &text[72..]];
    for between in ["\n", "\r\n", "\r", "\n\t ", " ", "\u{a0}", "\u{ad}", "\r\n> > ", "=\r\n", "-\n", " \\\n"] {
        let parse = |lines: &[&str]| SetupCode::parse_entry(&format!("> {}\n", lines.join(between)), &own, chain);
        assert_eq!(parse(&lines).as_ref(), Ok(&code), "{between:?}");
        assert_eq!(parse(&lines[..3]), Err(SetupCodeError::Truncated.into()), "{between:?}");
        assert!(matches!(parse(&[lines[0], lines[1], lines[3]]), Err(EntryError::Code(_))), "{between:?}");
    }
}

#[test]
fn the_payload_has_the_documented_layout() {
    let code = alice(signet("51"));
    let expected = [&[0x29, 0x54, 0xd2, 0x6f, 0xbd][..], &code.key, b"\x05alice", &[0, 192, 0, 2, 1]].concat();
    assert_eq!(bech32::decode(&code.to_string()).unwrap(), (HRP, expected));
    assert_eq!(alice(Network::Bitcoin.into()).to_string().len(), 85);
}

#[test]
fn each_refusal_names_its_reason() {
    let (own, chain) = (Identity::generate().peer_id(), signet("51"));
    let error = |text: &str| SetupCode::parse_for(text, &own, chain).unwrap_err();
    assert_eq!(signet(DEFAULT_CHALLENGE), Network::Signet.into());
    for theirs in [Network::Regtest.into(), Network::Signet.into(), signet("52")] {
        assert_eq!(error(&alice(theirs).to_string()), SetupCodeError::OtherNetwork { theirs, ours: chain });
    }
    let code = alice(chain);
    let text = code.to_string();
    assert_eq!(SetupCode::parse_for(&text, &code.peer(), chain), Err(SetupCodeError::Own));
    assert_eq!(error(&text[1..]), SetupCodeError::NotACode);
    assert_eq!(error(&format!("{text}q")), SetupCodeError::Checksum);
    let mistyped = format!("{}o{}", &text[..40], &text[41..]);
    assert_eq!(error(&mistyped), SetupCodeError::BadCharacter { position: 41, character: 'o' });
    let altered = |index: usize, byte: u8| {
        let mut payload = code.payload();
        payload[index] = byte;
        error(&bech32::encode::<Bech32m>(HRP, &payload).unwrap())
    };
    assert_eq!(altered(0, 0x69), SetupCodeError::Newer);
    assert_eq!(altered(39, 0x1b), SetupCodeError::Name(NameError::BadCharacter('\x1b')));
}

#[test]
fn an_entry_keeps_the_older_form_when_that_loses_nothing() {
    let (own, chain) = (Identity::generate().peer_id(), ChainId::from(Network::Regtest));
    let code = alice(chain);
    let plain = format!("{}@/ip4/192.0.2.1/tcp/18447", code.peer());
    for entry in [code.to_string(), plain, code.peer().to_string()] {
        assert_eq!(SetupCode::parse_entry(&entry, &own, chain).unwrap().to_entry(), entry);
    }
}
