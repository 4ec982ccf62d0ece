//! Lists tags from a mock registry on loopback.

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::TcpListener,
    sync::{Arc, Mutex},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::json;
use skep::{
    cluster::{TagError, TagList},
    engine::{
        Engine,
        connect::{Connector, CredentialStore, Endpoint},
    },
    session::{TagSource, list_tags},
};

#[derive(Clone, Debug)]
struct Request {
    target: String,
    authorization: Option<String>,
    body: String,
}

struct Server {
    address: String,
    requests: Arc<Mutex<Vec<Request>>>,
}

/// Starts a server. It never responds to a request for which `respond` returns an empty string.
fn serve(respond: impl Fn(&Request) -> String + Send + 'static) -> Server {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let requests = Arc::new(Mutex::new(Vec::new()));
    let log = Arc::clone(&requests);
    std::thread::spawn(move || {
        let mut silent = Vec::new();
        for mut stream in listener.incoming().flatten() {
            let mut reader = BufReader::new(&stream);
            let lines = (&mut reader).lines().map_while(Result::ok);
            let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
            let header = |name: &str| head.iter().find_map(|line| line.strip_prefix(name));
            let mut body =
                vec![0; header("content-length: ").map_or(0, |len| len.parse().unwrap())];
            reader.read_exact(&mut body).unwrap();
            let request = Request {
                target: head[0].split(' ').nth(1).unwrap().to_owned(),
                authorization: header("authorization: ").map(str::to_owned),
                body: String::from_utf8(body).unwrap(),
            };
            log.lock().unwrap().push(request.clone());
            match respond(&request) {
                response if response.is_empty() => silent.push(stream),
                response => drop(stream.write_all(response.as_bytes())),
            }
        }
    });
    Server { address, requests }
}

fn response(status: u16, header: &str, body: &str) -> String {
    let header = if header.is_empty() { String::new() } else { format!("{header}\r\n") };
    format!("HTTP/1.1 {status} X\r\n{header}content-length: {}\r\n\r\n{body}", body.len())
}

fn page(tags: &[&str], next: Option<&str>) -> String {
    let link = next.map(|next| format!("link: <{next}>; rel=\"next\"")).unwrap_or_default();
    response(200, &link, &json!({ "tags": tags }).to_string())
}

impl Server {
    async fn tags(&self, login: serde_json::Value) -> Result<TagList, TagError> {
        let config = json!({ "auths": { &self.address: login } }).to_string();
        let credentials =
            CredentialStore::find(|name| (name == "DOCKER_AUTH_CONFIG").then(|| config.clone()));
        let endpoint = Endpoint::parse("unix:///nonexistent.sock", None).unwrap();
        let manager = Engine::new(Connector::new(endpoint));
        let repository = format!("{}/team/app", self.address);
        list_tags(TagSource::Registry, &manager, &credentials, &repository).await
    }

    fn requests(&self) -> Vec<Request> {
        self.requests.lock().unwrap().clone()
    }
}

fn list(tags: &[&str], cut_short: Option<TagError>) -> Result<TagList, TagError> {
    Ok(TagList { tags: tags.iter().map(|tag| (*tag).to_owned()).collect(), cut_short })
}

fn password() -> serde_json::Value {
    json!({ "auth": STANDARD.encode("ci:plum") })
}

#[tokio::test]
async fn login_goes_only_to_the_token_service_and_its_token_to_every_page() {
    let basic = format!("Basic {}", STANDARD.encode("ci:plum"));
    let tokens = serve(move |request| {
        let is_known = request.authorization.as_ref() == Some(&basic)
            || request.body.contains("refresh_token=identity");
        if is_known {
            response(200, "", r#"{"access_token":"t0k"}"#)
        } else {
            response(401, "", "")
        }
    });
    let realm = format!("http://{}/token", tokens.address);
    let registry = serve(move |request| match request.authorization.as_deref() {
        Some("Bearer t0k") if request.target.ends_with("cursor=a%3D") => page(&["2"], None),
        Some("Bearer t0k") => {
            page(&["1", "\u{1b}[2J", "a b"], Some("/v2/team/app/tags/list?cursor=a%3D"))
        }
        _ => response(
            401,
            &format!("www-authenticate: Bearer realm=\"{realm}\",service=\"reg\""),
            "",
        ),
    });
    assert_eq!(registry.tags(password()).await, list(&["1", "2"], None));
    let sent = Vec::from_iter(registry.requests().into_iter().map(|request| request.authorization));
    assert_eq!(sent, [None, Some("Bearer t0k".into()), Some("Bearer t0k".into())]);
    assert_eq!(
        tokens.requests()[0].target,
        "/token?scope=repository%3Ateam%2Fapp%3Apull&service=reg"
    );

    assert_eq!(
        registry.tags(json!({ "identitytoken": "identity" })).await,
        list(&["1", "2"], None)
    );
    assert_eq!(registry.tags(json!({})).await, Err(TagError::LoginRequired));
    let wrong = json!({ "auth": STANDARD.encode("ci:pear") });
    assert_eq!(registry.tags(wrong).await, Err(TagError::LoginRejected));
}

#[tokio::test]
async fn rate_limit_fails_the_first_page_and_shortens_a_longer_list() {
    let limited = serve(|_| response(429, "retry-after: 1", ""));
    assert_eq!(limited.tags(json!({})).await, Err(TagError::RateLimited));
    assert_eq!(limited.requests().len(), 1);
    let later = serve(|request| {
        if request.target.ends_with("last=1") {
            response(429, "", "")
        } else {
            page(&["1"], Some("?last=1"))
        }
    });
    assert_eq!(later.tags(json!({})).await, list(&["1"], Some(TagError::RateLimited)));
}

#[tokio::test]
async fn links_and_redirects_do_not_leave_the_registry() {
    let other = serve(|_| page(&["stolen"], None));
    let elsewhere = format!("http://{}/v2/", other.address.replace("127.0.0.1", "localhost"));
    let link = elsewhere.clone();
    let linking = serve(move |_| page(&["1"], Some(&link)));
    assert_eq!(linking.tags(password()).await, list(&["1"], Some(TagError::OtherHost)));
    let redirecting = serve(move |_| response(307, &format!("location: {elsewhere}"), ""));
    assert_eq!(redirecting.tags(password()).await, Err(TagError::OtherHost));
    assert!(other.requests().is_empty());

    let moved = serve(|request| match request.target.as_str() {
        "/moved" => page(&["1"], None),
        _ => response(301, "location: /moved", ""),
    });
    assert_eq!(moved.tags(json!({})).await, list(&["1"], None));
}

#[tokio::test]
async fn endless_or_huge_list_is_cut_short() {
    let endless = serve(|_| page(&[], Some("?again")));
    assert_eq!(endless.tags(json!({})).await, list(&[], Some(TagError::TooLong)));
    assert_eq!(endless.requests().len(), 50);
    // On a busy machine, building this page can take longer than the client waits for it.
    let huge_page = page(&vec!["1.0.0"; 1 << 20], None);
    let huge = serve(move |_| huge_page.clone());
    assert_eq!(huge.tags(json!({})).await, Err(TagError::TooLong));
}

#[tokio::test]
async fn server_that_never_responds_times_out() {
    let silent = serve(|_| String::new());
    assert_eq!(silent.tags(json!({})).await, Err(TagError::TimedOut));
}

#[tokio::test]
async fn full_page_without_a_link_is_continued_or_called_partial() {
    let tags = Vec::from_iter((1_000..2_500).map(|number| format!("1.{number}")));
    let page_after = |tags: &[String], last: &str| {
        let rest = tags.iter().map(String::as_str).filter(|tag| *tag > last);
        page(&Vec::from_iter(rest.take(1_000)), None)
    };

    let all = tags.clone();
    let paging = serve(move |request| {
        page_after(&all, request.target.split_once("&last=").map_or("", |(_, last)| last))
    });
    assert_eq!(paging.tags(json!({})).await, Ok(TagList { tags: tags.clone(), cut_short: None }));

    let first = TagList { tags: tags[..1_000].to_vec(), cut_short: Some(TagError::NoNextPage) };
    let repeating = serve(move |_| page_after(&tags, ""));
    assert_eq!(repeating.tags(json!({})).await, Ok(first));
}

#[tokio::test]
async fn denied_repository_is_not_a_rejected_login() {
    let tokens = serve(|_| response(200, "", r#"{"token":"t0k"}"#));
    let challenge = format!("www-authenticate: Bearer realm=\"http://{}/token\"", tokens.address);
    let with_tokens = serve(move |_| response(401, &challenge, ""));
    assert_eq!(with_tokens.tags(password()).await, Err(TagError::NoAccess));

    let basic = format!("Basic {}", STANDARD.encode("ci:plum"));
    let with_passwords = serve(move |request| {
        let is_login = request.target == "/v2/" && request.authorization.as_ref() == Some(&basic);
        response(if is_login { 200 } else { 401 }, "www-authenticate: Basic", "")
    });
    assert_eq!(with_passwords.tags(password()).await, Err(TagError::NoAccess));
    let wrong = json!({ "auth": STANDARD.encode("ci:pear") });
    assert_eq!(with_passwords.tags(wrong).await, Err(TagError::LoginRejected));
}
