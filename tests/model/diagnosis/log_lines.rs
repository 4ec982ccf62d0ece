//! The message and the request of a log line, in the formats of common programs.

use std::time::Duration;

use skep::cluster::logs::{LogLevel, ParsedLine, RequestDetails, SplitRequests};

/// Returns the details of a request. A duration of 0 and empty text stand for missing values.
fn details(micros: u64, texts: [&str; 3]) -> RequestDetails<'_> {
    let [host, upstream, user_agent] = texts.map(|text| (!text.is_empty()).then_some(text));
    let duration = (micros > 0).then(|| Duration::from_micros(micros));
    RequestDetails { duration, host, upstream, user_agent, router: None }
}

#[test]
fn request_is_read_from_each_access_log_format() {
    let common = r#"10.0.1.4 - - [05/Jan/2026:10:00:00 +0000] "GET /cart?a=1 HTTP/1.1" 502 11"#;
    let plain = ["", "", ""];
    let proxied = ["shop.test", "10.0.2.5:80", "curl/8"];
    for (line, expected) in [
        (common, details(0, plain)),
        (&format!(r#"{common} "-" "curl/8" "-""#), details(0, ["", "", "curl/8"])),
        (
            &format!(r#"{common} "-" "-" 7 "shop@swarm" "http://10.0.2.5:80" 12ms"#),
            RequestDetails {
                router: Some("shop@swarm"),
                ..details(12_000, ["", "10.0.2.5:80", ""])
            },
        ),
        (
            r#"{"DownstreamStatus":502,"Duration":12000000,"OriginDuration":1,"RequestHost":"shop.test","RequestMethod":"GET","RequestPath":"/cart","ServiceAddr":"10.0.2.5:80","level":"info","request_User-Agent":"curl/8"}"#,
            details(12_000, proxied),
        ),
        (
            r#"{"level":"error","logger":"http.log.access","request":{"method":"GET","host":"shop.test","uri":"/cart","headers":{"User-Agent":["curl/8"]}},"duration":0.012,"status":502}"#,
            details(12_000, ["shop.test", "", "curl/8"]),
        ),
        (
            r#"10.0.1.4:35982 [05/Jan/2026:10:00:00.395] web shop/a 0/0/1/2/12 502 200 - - ---- 1/1/0/0/0 0/0 "GET https://shop.test/cart HTTP/2.0""#,
            details(12_000, ["shop.test", "shop/a", ""]),
        ),
        (
            r#"[2026-01-05T10:00:00.931Z] "GET /cart HTTP/1.1" 502 UF 0 89 12 - "-" "curl/8" "c219" "shop.test" "10.0.2.5:80""#,
            details(12_000, proxied),
        ),
        (
            r#"{"authority":"shop.test","duration":12,"method":"GET","path":"/cart","response_code":502,"upstream_host":"10.0.2.5:80","user_agent":"curl/8"}"#,
            details(12_000, proxied),
        ),
        (r#"10.0.1.4 -  05/Jan/2026:10:00:00 +0000 "GET /cart" 502"#, details(0, plain)),
        (
            r#"[GIN] 2026/01/05 - 10:00:00 | 502 |     120µs |  10.0.1.4 | GET      "/cart""#,
            details(120, plain),
        ),
        (r#"INFO:     10.0.1.4:5 - "GET /cart HTTP/1.1" 502 Bad Gateway"#, details(0, plain)),
        (
            "2026/01/05 10:00:00 HTTPRequest [I] router: completed GET /cart for 10.0.1.4:0, 502 \
             Bad Gateway in 12.0ms @ web/home.go:32(web.Home)",
            details(12_000, plain),
        ),
        (
            r#"10.0.1.4:3 [05/Jan/2026:10:00:00.395] web~ shop/a 0/0/1/2/12 502 200 - - ---- 1/1/0/0/0 0/0 "GET /cart HTTP/1.1" 0/0/0/0/0 shop.test/TLSv1.3/TLS_AES_256_GCM_SHA384"#,
            details(12_000, ["shop.test", "shop/a", ""]),
        ),
        (
            r#"10.0.1.4 - - [05/Jan/2026:10:00:00 +0000] "shop.test" "GET /cart HTTP/1.1" 502 11 "-" "curl/8" "-""#,
            details(0, ["shop.test", "", "curl/8"]),
        ),
        (
            r#"{"level":30,"hostname":"c0ffee","req":{"id":1,"method":"GET","url":"/cart","headers":{"host":"shop.test","user-agent":"curl/8"},"remoteAddress":"::ffff:10.0.1.4"},"res":{"statusCode":502,"headers":{}},"responseTime":12,"msg":"request errored"}"#,
            details(12_000, ["shop.test", "", "curl/8"]),
        ),
        ("GET /cart 502 12.5 ms - 11", details(12_500, plain)),
        ("method=GET path=/cart controller=Carts status=502 duration=12.5", details(12_500, plain)),
        ("method=GET path=/cart status=502 duration=0.300", details(0, plain)),
        ("method=GET path=/cart status=502 duration=3ms", details(3_000, plain)),
        (
            r#"{"request":"GET /cart HTTP/1.1","status":"502","request_time":"0.300"}"#,
            details(300_000, plain),
        ),
        (
            &format!(r#"{common} "-" "-" rt=0.300 uct="0.001" uht="0.299" urt="0.299""#),
            details(300_000, plain),
        ),
        (&format!(r#"{common} "-" "-" request_time="0.300""#), details(300_000, plain)),
        (&format!(r#"{common} "-" "-" "-" 0.300 0.299 ."#), details(300_000, plain)),
        (&format!(r#"{common} "a rt=9.000" "-" 300 1767607200.123"#), details(0, plain)),
        (&format!("nginx.1     | 3d.test {common}"), details(0, ["3d.test", "", ""])),
        (&format!("10.0.0.7 {common}"), details(0, plain)),
    ] {
        let parsed = ParsedLine::parse(line);
        let request = parsed.request.expect(line);
        assert_eq!(
            (request.method, request.path(), request.status),
            ("GET", "/cart", 502),
            "{line}"
        );
        assert_eq!((parsed.level, request.details()), (LogLevel::Error, expected), "{line}");
    }
}

#[test]
fn webdav_request_is_read_from_json() {
    let line = r#"{"DownstreamStatus":207,"RequestMethod":"PROPFIND","RequestPath":"/dav"}"#;
    let request = ParsedLine::parse(line).request.unwrap();
    assert_eq!((request.method, request.status), ("PROPFIND", 207));
}

#[test]
fn lines_that_resemble_a_request_are_none() {
    for line in [
        "Completed 500 jobs in 12ms",
        "INFO retrying GET /cart for 500 ms, then every 2s",
        "INFO mapped GET /cart to 500 handlers in 3ms",
        "ERROR the call GET /rates 503 failed after 12ms",
        "INFO cached GET /cart 512 bytes",
        "[W] router: slow GET /cart for 10.0.1.4:0, elapsed 3500.1ms",
        r#"INFO deleted "GET requests" 500"#,
        r#"[error] 7#7: *1 no upstream, client: ::1, request: "GET / HTTP/1.1", host: "a""#,
        r#"{"level":"error","logger":"http.log.error","request":{"method":"GET"},"status":502}"#,
    ] {
        assert_eq!(ParsedLine::parse(line).request, None, "{line}");
    }
}

#[test]
fn rails_requests_are_joined_by_their_tags() {
    let mut rails = SplitRequests::default();
    let log = [
        r#"[a1] Started GET "/cart?x=1" for 10.0.1.4 at 2026-01-05 10:00:00 +0000"#,
        r#"[b2] Started POST "/pay" for 10.0.1.4 at 2026-01-05 10:00:00 +0000"#,
        "[a1] Completed 500 Internal Server Error in 12ms (ActiveRecord: 0.4ms)",
        "[b2] Completed 200 OK in 3ms",
        "[c3] Completed 500 Internal Server Error in 1ms",
    ];
    let log = log.map(|line| rails.complete(line).unwrap_or(line.to_owned()));
    let requests = log.iter().filter_map(|line| ParsedLine::parse(line).request);
    let requests = requests.map(|r| (r.method, r.path(), r.status, r.details().duration));
    let millis = |millis| Some(Duration::from_millis(millis));
    let expected = [
        ("GET", "/cart", 500, millis(12)),
        ("POST", "/pay", 200, millis(3)),
        ("", "", 500, millis(1)),
    ];
    assert_eq!(Vec::from_iter(requests), expected);
}

#[test]
fn message_lacks_the_prefix_and_includes_the_error_field() {
    for (line, message) in [
        ("2026/01/05 10:00:00 [error] 7#7: *87 no upstream, client: ::1", "no upstream"),
        ("2026-01-05 10:00:00.1+00:00 [erro] <0.229.0> disk full", "disk full"),
        ("[2026-01-05 10:00:00,809: ERROR/ForkPoolWorker-6] no broker", "no broker"),
        (
            "10:00:00 ERROR 1 --- [exec-3] c.e.shop.Cart   : 3 items are gone",
            "Cart   : 3 items are gone",
        ),
        ("ERROR [] com.example.Cart is empty", "Cart is empty"),
        ("ERROR [Cart] empty", "[Cart] empty"),
        ("ERROR 3 jobs failed", "3 jobs failed"),
        ("java.net.ConnectException: no route to db.Shop", "ConnectException: no route to db.Shop"),
        (
            "10:00:00\terror\trun.go:41\tsync failed\t{\"id\": 7, \"error\": \"EOF\"}",
            "sync failed: EOF",
        ),
        ("10:00:00\terror\trun.go:41\tsync failed\t{\"user\": \"ann\"}", "sync failed"),
        (r#"10:00AM ERR sync failed error="no \"a\"" user=ann"#, r#"sync failed: no "a""#),
        ("ERROR sync failed, error=connection refused", "sync failed, error=connection refused"),
        (
            r#"[2026-01-05 10:00:00] app.ERROR: no cart {"exception":"[object] (Error(code: 0): no cart at /a.php:1)"#,
            "no cart",
        ),
        (
            r#"[error] 7#7: *1 FastCGI sent in stderr: "PHP message: PHP Fatal error: no f()" while reading response header from upstream, client: ::1"#,
            "PHP Fatal error: no f()",
        ),
        (
            r#"{"level":"error","logger":"http.log.error","msg":"connection refused","request":{"method":"GET"},"status":502}"#,
            "connection refused",
        ),
        (
            r#"{"t":{"$date":"2026"},"s":"E","msg":"Listen failed","attr":{"error":{"code":9,"errmsg":"in use"}}}"#,
            "Listen failed: in use",
        ),
        (
            r#"{"t":{"$date":"2026"},"s":"E","msg":"No file","attr":{"path":"/a"}}"#,
            r#"No file: {"path":"/a"}"#,
        ),
        (
            r#"{"level":400,"message":"Request failed","context":{"exception":{"message":"no cart"}}}"#,
            "Request failed: no cart",
        ),
        (
            r#"{"@mt":"Pay failed","@x":"A.BException: outer\n ---> A.IOException: closed\n   at Pay()"}"#,
            "Pay failed: IOException: closed",
        ),
    ] {
        assert_eq!(ParsedLine::parse(line).message(), message, "{line}");
    }
}
