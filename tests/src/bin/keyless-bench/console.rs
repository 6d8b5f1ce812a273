//! Every page of the web console, on a wallet with a long history.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use keyless_tests::RpcClient;
use keyless_tests::daemon::free_port;
use serde_json::{Value, json};
use tss_wallet::wallet::keychain::AddressType;

use crate::crowd::Crowd;
use crate::live::{Live, foreign};
use crate::stats::{Sample, ms};
use crate::wallet::grow_to;

pub const DEFAULT_SIZE: usize = 100_000;
pub const MIN_SIZE: usize = 100;
const AIM: Duration = Duration::from_millis(300);
const RUNS: usize = 5;
/// One transaction in so many has a note, and a label on its address.
const ANNOTATED: usize = 10;
/// The most transactions that `listhistory` returns.
const HISTORY_PAGE: usize = 10_000;

/// A logged-in client of the console.
struct Session {
    host: String,
    cookie: String,
}

impl Session {
    fn open(node: &RpcClient) -> Self {
        let created = node.call("createconsolelink", json!([])).to_string();
        let link = created.split('"').find_map(|part| part.strip_prefix("http://")).expect("a link");
        let (host, path) = link.split_at(link.find('/').expect("a path"));
        let mut session = Self { host: host.to_owned(), cookie: String::new() };
        session.cookie = between(&session.request("GET", path, ""), "set-cookie: ", ';').to_owned();
        session
    }

    /// The whole response.
    fn request(&self, method: &str, path: &str, body: &str) -> String {
        let Self { host, cookie } = self;
        let mut stream = TcpStream::connect(host).expect("the console listens");
        let request = format!(
            "{method} {path} HTTP/1.1\r\nHost: {host}\r\nOrigin: http://{host}\r\nCookie: {cookie}\r\n\
             Connection: close\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        stream.write_all(request.as_bytes()).expect("the request is sent");
        let mut response = String::new();
        stream.read_to_string(&mut response).expect("a response");
        response
    }

    /// Submits a form, and returns the path that it leads to.
    fn submit(&self, path: &str, fields: &str) -> String {
        let page = self.request("GET", "/", "");
        let csrf = between(&page, "name=\"csrf\" value=\"", '"');
        between(&self.request("POST", path, &format!("csrf={csrf}&{fields}")), "location: ", '\r').to_owned()
    }
}

fn between<'a>(text: &'a str, start: &str, end: char) -> &'a str {
    let (_, rest) = text.split_once(start).unwrap_or_else(|| panic!("no {start} in {text}"));
    rest.split(end).next().unwrap_or_default()
}

/// Adds notes and labels, and returns the row of the oldest transaction.
fn annotate(wallet: &RpcClient, size: usize) -> Value {
    let mut oldest = Value::Null;
    for skip in (0..size).step_by(HISTORY_PAGE) {
        let page = wallet.call("listhistory", json!([{"count": HISTORY_PAGE, "skip": skip}]));
        let rows = page["transactions"].as_array().expect("a list");
        let records = rows.iter().enumerate().step_by(ANNOTATED).flat_map(|(index, row)| {
            [
                json!({"type": "tx", "ref": row["txid"], "label": format!("Invoice {}", skip + index)}),
                json!({"type": "addr", "ref": row["details"][0]["address"], "label": format!("Customer {}", skip + index)}),
            ]
        });
        wallet.call("importlabels", json!([Vec::from_iter(records.map(|record| record.to_string())).join("\n")]));
        oldest = rows.last().expect("a transaction").clone();
    }
    oldest
}

/// The name and the path of each page. The searches and filters have to read the whole history.
fn pages(session: &Session, oldest: &Value, size: usize) -> Vec<(String, String)> {
    let (txid, address) =
        (oldest["txid"].as_str().expect("an ID"), oldest["details"][0]["address"].as_str().expect("an address"));
    let review =
        session.submit("/send", &format!("address={}&amount=0.01&unit=btc&rate=2", foreign(AddressType::Bech32m)));
    assert!(review.starts_with("/send/review"), "{review}");
    let draft = review.rsplit_once("outcome=").expect("an outcome").1;
    let status = session.submit("/send/confirm", &format!("draft={draft}"));
    let plain = [
        "/",
        "/wallet",
        "/wallet?search=nothing",
        "/wallet?search=customer+absent",
        "/wallet?search=12.345",
        "/wallet?category=joint",
        "/wallet?status=abandoned",
        "/wallet?to=2020-01-01",
        "/receive",
        "/send",
        "/send/list",
        "/send/psbt",
        "/coins",
        "/addresses",
        "/addresses?purpose=receive",
        "/addresses?purpose=receive&search=customer+9",
        "/export",
        "/approvals",
        "/members",
        "/policy",
        "/share",
        "/recovery",
        "/recovery/restore",
        "/recovery/replace",
        "/recovery/takeover",
        "/recovery/share",
        "/audit",
        "/setup",
        "/faucet",
        "/blocks",
    ];
    let with_arguments = [
        ("/wallet, the last page", format!("/wallet?page={}", size / 20 - 1)),
        ("/wallet, searching the oldest ID", format!("/wallet?search={txid}")),
        ("/wallet, searching the start of an address", format!("/wallet?search={}", &address[..16])),
        ("/wallet/transaction", format!("/wallet/transaction?txid={txid}")),
        ("/receive, an address", format!("/receive?address={address}")),
        ("/send/review", review),
        ("/send/status", status),
    ];
    let pages = plain.into_iter().map(|path| (path, path.to_owned())).chain(with_arguments);
    pages.map(|(name, path)| (name.to_owned(), path)).collect()
}

/// Prints a table, and returns whether every page is within the aim. With `keeps_coins`, the wallet has never paid, so each
/// transaction has left it a coin.
pub fn run(size: usize, keeps_coins: bool) -> bool {
    let mut live = Live::start(2, 3);
    live.quorum.members[0].options.conf.push(format!("uibind=127.0.0.1:{}", free_port()));
    live.quorum.members[0].configure();
    live.quorum.members[0].restart();
    live.quorum.wait_connected(0);
    live.create_wallets(1);
    let (_, wallet) = live.next_wallet();
    grow_to(&live, &wallet, &mut Crowd::new(&wallet), size, keeps_coins);
    let session = Session::open(&wallet);
    let pages = pages(&session, &annotate(&wallet, size), size);
    println!("| page, {size} transactions | median ms | slowest of {RUNS} ms |\n| --- | ---: | ---: |");
    let mut slowest = Duration::ZERO;
    for (name, path) in pages {
        let mut sample = Sample::default();
        for _ in 0..RUNS {
            // After a block, nothing of an earlier answer helps.
            live.mine(1, &foreign(AddressType::Bech32m));
            wallet.call("getwalletinfo", json!([]));
            let start = Instant::now();
            let response = session.request("GET", &path, "");
            sample.add(start.elapsed(), Vec::new());
            assert!(response.starts_with("HTTP/1.1 200"), "{path}: {response}");
        }
        println!("| `{name}` | {} | {} |", ms(sample.median()), ms(sample.max()));
        slowest = slowest.max(sample.median());
    }
    println!("\nThe highest median is {} ms (aim: {} ms).", ms(slowest), ms(AIM));
    live.stop();
    slowest <= AIM
}
