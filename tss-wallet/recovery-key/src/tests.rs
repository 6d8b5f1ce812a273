use std::fs;
use std::path::{Path, PathBuf};

use bitcoin::hex::DisplayHex as _;
use zeroize::Zeroizing;

use super::file::{CHUNK_BYTES, OVERHEAD_BYTES};
use super::*;

/// BIP39's test vector for 32 bytes of 0x7f.
const WORDS: &str = "legal winner thank year wave sausage worth useful legal winner thank year wave sausage worth useful \
                     legal winner thank year wave sausage worth title";

fn key() -> RecoveryKey {
    RecoveryKey::from_entropy(&[0x7f; 32])
}

fn read_words(text: &str) -> Result<BackupKey, WordsError> {
    Words::parse(text).key().map(|key| key.backup_key())
}

fn write(path: &Path, summary: &Summary, backup: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    encrypt(&key().backup_key(), summary, backup, &mut bytes, &mut rand::thread_rng()).unwrap();
    fs::write(path, &bytes).unwrap();
    bytes
}

fn decrypt(path: &Path, bytes: &[u8]) -> Result<Vec<u8>, OpenError> {
    fs::write(path, bytes).unwrap();
    let mut backup = Vec::new();
    EncryptedBackup::open(path, &key())?.decrypt(&mut backup)?;
    Ok(backup)
}

#[test]
fn the_words_are_bip39_and_the_key_is_x25519() {
    assert_eq!(key().words().join(" "), WORDS);
    // RFC 7748, section 6.1.
    let secret = "77076d0a7318a57d3c16c17251b26645df4c2f87ebc0992ab177fba51db92c2a";
    let alice = RecoveryKey::from_entropy(&bitcoin::hex::FromHex::from_hex(secret).unwrap());
    assert_eq!(
        alice.backup_key().0.to_lower_hex_string(),
        "8520f0098930a754748b7ddcb43ef75a0dbf3a0d26381af4eba4a98eaa9b4e6a"
    );
    assert_eq!(read_words(&alice.words().join(" ")), Ok(alice.backup_key()));
}

#[test]
fn words_may_be_numbered_shortened_and_capitalized() {
    let numbered = (1..).zip(WORDS.split(' ')).map(|(number, word)| format!("{number}. {word:.4},\r\n"));
    assert_eq!(read_words(&numbered.collect::<String>().to_uppercase()), Ok(key().backup_key()));
    let mut lines = WORDS.split_inclusive("useful").map(|line| Zeroizing::new(line.to_owned()));
    let typed = Words::from_lines(|_| Ok::<_, ()>(lines.next())).unwrap();
    assert_eq!(typed.key().unwrap().backup_key(), key().backup_key());
}

#[test]
fn each_mistake_in_the_words_is_named() {
    assert_eq!(read_words(&WORDS.replacen("thank", "thnak", 1)), Err(WordsError::Unknown(3)));
    assert_eq!(read_words(&WORDS.replacen("thank", "tank", 1)), Err(WordsError::Checksum));
    assert_eq!(read_words(&WORDS.replacen("thank", "", 1)), Err(WordsError::Count(23)));
}

#[test]
fn a_mistyped_public_key_or_the_words_are_refused() {
    let text = key().backup_key().to_string();
    assert_eq!(format!(" {} ", text.to_uppercase()).parse(), Ok(key().backup_key()));
    for wrong in [&text[..text.len() - 1], &text.replacen('1', "1q", 1), "bc1sw50qgdz25j", ""] {
        assert_eq!(wrong.parse::<BackupKey>(), Err(BackupKeyError::Malformed));
    }
    assert_eq!(WORDS.parse::<BackupKey>(), Err(BackupKeyError::Words));
}

#[test]
fn a_backup_of_any_length_decrypts_and_nothing_of_it_shows() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let mut summary = Summary::default();
    summary.wallet_name = "payroll".to_owned();
    for length in [0, 1, CHUNK_BYTES - 1, CHUNK_BYTES, 2 * CHUNK_BYTES + 1] {
        let backup = Vec::from_iter(b"payroll".iter().copied().cycle().take(length));
        let bytes = write(file.path(), &summary, &backup);
        assert!(!bytes.windows(7).any(|window| window == b"payroll"));
        assert!(decrypt(file.path(), &bytes).unwrap() == backup);
    }
}

#[test]
fn any_change_or_cut_is_refused() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let bytes = write(file.path(), &Summary::default(), b"backup");
    for position in 0..bytes.len() {
        let mut changed = bytes.clone();
        changed[position] ^= 1;
        assert!(decrypt(file.path(), &changed).is_err(), "{position}");
        assert!(decrypt(file.path(), &bytes[..position]).is_err(), "{position}");
    }
    assert!(matches!(decrypt(file.path(), &[&bytes[..], &[0]].concat()), Err(OpenError::Damaged)));
    let long = write(file.path(), &Summary::default(), &[0; CHUNK_BYTES + 5]);
    let without_last_message = &long[..long.len() - 5 - OVERHEAD_BYTES];
    assert!(matches!(decrypt(file.path(), without_last_message), Err(OpenError::Damaged)));
}

#[test]
fn another_operators_key_is_named() {
    let file = tempfile::NamedTempFile::new().unwrap();
    write(file.path(), &Summary::default(), b"backup");
    let other = RecoveryKey::from_entropy(&[1; 32]);
    let expected = [key(), RecoveryKey::from_entropy(&[1; 32])].map(|key| key.backup_key().fingerprint());
    let opened = EncryptedBackup::open(file.path(), &other);
    assert!(matches!(opened, Err(OpenError::OtherKey { file, given }) if [file, given] == expected));
}

#[test]
fn the_latest_epoch_wins_over_the_clock() {
    let folder = tempfile::tempdir().unwrap();
    for (name, wallet, epoch, created) in [("a", 1, 2, 10), ("b", 1, 1, 99), ("c", 2, 0, 6), ("d", 2, 0, 5)] {
        let mut summary = Summary::default();
        summary.wallet_id = [wallet; 32];
        summary.epoch = epoch;
        summary.created = created;
        write(&folder.path().join(name).with_extension(EXTENSION), &summary, b"");
    }
    fs::write(folder.path().join("notes.txt"), "").unwrap();
    let open = |path: PathBuf| EncryptedBackup::open(&path, &key()).unwrap();
    let backups = Vec::from_iter(encrypted_files(folder.path()).unwrap().into_iter().map(open));
    let newest = Vec::from_iter(choose(&backups).into_iter().flat_map(|wallet| wallet.newest));
    assert_eq!(Vec::from_iter(newest.iter().map(|backup| backup.path.file_stem().unwrap())), ["a", "c"]);
}

#[test]
fn one_word_is_repaired_by_the_fingerprint() {
    let wanted = [key().backup_key().fingerprint()];
    let with = |changes: &[(usize, &str)]| {
        let mut words = Vec::from_iter(WORDS.split(' '));
        changes.iter().for_each(|(number, typed)| words[number - 1] = typed);
        Words::parse(&words.join(" ")).key_among(&wanted).map(|(key, repair)| (key.backup_key(), repair))
    };
    for (number, typed) in [(1, "?"), (9, "wood"), (24, "t?tle"), (12, "xyzzy"), (5, "")] {
        assert_eq!(with(&[(number, typed)]), Ok((key().backup_key(), Some(Repair(number)))), "{typed}");
    }
    assert_eq!(with(&[]), Ok((key().backup_key(), None)));
    assert_eq!(with(&[(2, "?"), (7, "?")]), Err(WordsError::Unknown(2)));
}

#[test]
fn the_choice_covers_stale_folders_locked_shares_and_reused_names() {
    let folder = tempfile::tempdir().unwrap();
    // The wallet, the member, the epoch, and whether the share was unlocked.
    let files = [(9, 1, 5, true), (1, 1, 0, true), (1, 2, 0, true), (1, 1, 1, true), (1, 2, 1, false), (1, 1, 2, true)];
    for (created, (wallet, member, epoch, has_share)) in (0..).zip(files) {
        let mut summary = Summary::default();
        summary.wallet_id = [wallet; 32];
        summary.member = [member; 32];
        summary.statement = [epoch; 32];
        summary.epoch = epoch.into();
        summary.threshold = 2;
        summary.created = created;
        summary.share = has_share.then(Vec::new);
        write(&folder.path().join(format!("{created}.ENC")), &summary, b"");
    }
    fs::write(folder.path().join("._0.enc"), "").unwrap();
    let open = |path: PathBuf| EncryptedBackup::open(&path, &key()).unwrap();
    let backups = Vec::from_iter(encrypted_files(folder.path()).unwrap().into_iter().map(open));

    let times = |chosen: &[&EncryptedBackup]| Vec::from_iter(chosen.iter().map(|backup| backup.summary.created));
    let wallets = choose(&backups);
    assert_eq!(Vec::from_iter(wallets.iter().map(|wallet| wallet.is_name_reused)), [false, true]);
    assert_eq!(times(&wallets[0].newest), [5, 4]);
    assert_eq!(times(&wallets[0].for_keys), [5, 4, 3, 2, 1]);
}
