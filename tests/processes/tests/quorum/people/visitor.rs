//! A client of the console that sends whatever a test chooses. Chromium only provides the passkeys' replies.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use keyless_tests::browser::{Authenticator, Browser, Tab};
use keyless_tests::console::Login;
use serde_json::{Value, json};

use super::super::DEADLINE;
use super::super::roles::after;
use super::origin;

pub fn encoded(text: &str) -> String {
    text.bytes().map(|byte| format!("%{byte:02x}")).collect()
}

#[track_caller]
pub fn assert_says(response: &str, text: &str) {
    assert!(response.contains(text), "no \"{text}\" in {response}");
}

/// A tab with a security key.
pub struct Device {
    pub browser: Browser,
    pub tab: Tab,
    pub key: Authenticator,
}

impl Device {
    pub fn new() -> Self {
        let mut browser = Browser::start();
        let tab = browser.open("about:blank");
        let key = browser.add_authenticator(&tab);
        Self { browser, tab, key }
    }

    /// Opens a page of this console, with the visitor's login.
    pub fn visit(&mut self, visitor: &Visitor) {
        self.browser.go(&self.tab, &format!("http://{}/login/none", visitor.host));
        let Login { cookie, token } = &visitor.login;
        let adopt =
            format!("document.cookie = '{cookie}; path=/'; localStorage['keyless-token'] = '{token}' || 'none'");
        self.browser.evaluate(&self.tab, &adopt);

        // Chromium stores a cookie in the background, so a WebSocket could overtake it. Reading the cookies waits for that.
        self.browser.evaluate(&self.tab, "document.cookie");
    }

    /// The encoded reply to a challenge, from the open page.
    pub fn answer(&mut self, challenge: &Value) -> String {
        let options = &challenge["options"];
        let (call, kind) = if options["user"].is_null() { ("get", "Request") } else { ("create", "Creation") };
        let asked = format!(
            "navigator.credentials.{call}({{publicKey: PublicKeyCredential.parse{kind}OptionsFromJSON({options})}})"
        );
        let credential = self.browser.evaluate(&self.tab, &format!("{asked}.then(answer => answer.toJSON(), String)"));
        assert!(credential.is_object(), "{credential}");
        encoded(&json!({"ticket": challenge["ticket"], "credential": credential}).to_string())
    }

    /// Opens the page's WebSocket. Returns false if it is refused.
    pub fn connect(&mut self) -> bool {
        let open = "new Promise(end => { \
                    window.socket = new WebSocket(`ws://${location.host}/ws`, localStorage['keyless-token']); \
                    socket.onopen = () => end(true); socket.onerror = () => end(false); })";
        self.browser.evaluate(&self.tab, open).as_bool().unwrap()
    }

    pub fn exchange(&mut self, message: &Value) -> Value {
        let reply = "socket.onmessage = event => end(JSON.parse(event.data))";
        self.browser
            .evaluate(&self.tab, &format!("new Promise(end => {{ {reply}; socket.send(JSON.stringify({message})); }})"))
    }
}

#[derive(Clone)]
pub struct Visitor {
    port: u16,
    pub host: String,
    /// The browser's time zone.
    pub zone: &'static str,
    login: Login,
}

impl Visitor {
    /// A visitor without a login, at the console that made this link.
    pub fn at(link: &str) -> Self {
        let host = origin(link).strip_prefix("http://").unwrap().to_owned();
        Self { port: host.split_once(':').unwrap().1.parse().unwrap(), host, zone: "UTC", login: Login::default() }
    }

    pub fn by_link(link: &str) -> Self {
        Self::at(link).logged_in_by(&Self::open(link))
    }

    pub fn open(link: &str) -> String {
        Self::at(link).get(&link[origin(link).len()..])
    }

    /// The completed form of an invitation.
    pub fn enrolment(device: &mut Device, link: &str) -> String {
        let visitor = Self::at(link);
        device.visit(&visitor);
        let fields = format!("label=key&invitation={}", link.rsplit('/').next().unwrap());
        format!("{fields}&passkey={}", device.answer(&visitor.challenge("/login/enrol/begin", &fields)))
    }

    pub fn enrolled(device: &mut Device, link: &str) -> Self {
        let visitor = Self::at(link);
        visitor.logged_in_by(&visitor.post("/login/enrol", &Self::enrolment(device, link)))
    }

    /// The completed login form.
    pub fn login(&self, device: &mut Device, name: &str) -> String {
        let fields = format!("person={name}");
        format!("{fields}&passkey={}", device.answer(&self.challenge("/login/passkey/begin", &fields)))
    }

    pub fn logged_in_by(&self, response: &str) -> Self {
        Self { login: Login::of(response), ..self.clone() }
    }

    fn request(&self, line: &str, body: &str) -> String {
        let Self { port, host, zone, login } = self;
        let mut stream = TcpStream::connect(("127.0.0.1", *port)).unwrap();
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        let head = format!(
            "Host: {host}\r\nOrigin: http://{host}\r\n{login}\r\nKeyless-Zone: {zone}\r\nContent-Length: {}",
            body.len()
        );
        stream.write_all(format!("{line} HTTP/1.1\r\n{head}\r\nConnection: close\r\n\r\n{body}").as_bytes()).unwrap();

        let mut response = Vec::new();
        stream.read_to_end(&mut response).unwrap();
        String::from_utf8_lossy(&response).into_owned()
    }

    pub fn get(&self, path: &str) -> String {
        self.request(&format!("GET {path}"), "")
    }

    pub fn post(&self, path: &str, fields: &str) -> String {
        self.request(&format!("POST {path}"), &format!("csrf={}&{fields}", self.login.token))
    }

    /// Posts a form, and follows its redirect.
    pub fn submit(&self, path: &str, fields: &str) -> String {
        let response = self.post(path, fields);
        after(&response, "\r\nlocation: ", &['\r']).next().map_or_else(|| response.clone(), |next| self.get(next))
    }

    pub fn challenge(&self, path: &str, fields: &str) -> Value {
        let response = self.post(path, fields);
        serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).expect(&response)
    }

    pub fn touch_challenge(&self, path: &str, fields: &str) -> Value {
        self.challenge(&format!("/touch?action={}", encoded(path)), fields)
    }

    /// The fields with the touch that confirms them.
    pub fn touched(&self, device: &mut Device, path: &str, fields: &str) -> String {
        format!("{fields}&touch={}", device.answer(&self.touch_challenge(path, fields)))
    }

    /// The fields that confirm a reviewed payment.
    pub fn draft(&self, address: &str, btc: &str) -> String {
        let review = self.submit("/send", &format!("address={address}&amount={btc}&rate=2"));
        format!("draft={}", after(&review, "name=\"draft\" value=\"", &['"']).next().expect(&review))
    }

    /// The form that adds a passkey, without its touch.
    pub fn further_passkey(&self, device: &mut Device) -> String {
        let mut challenge = self.challenge("/people/passkeys/begin", "label=spare");
        // The device stands in for a second one.
        challenge["options"]["excludeCredentials"] = json!([]);
        format!("label=spare&passkey={}", device.answer(&challenge))
    }
}
