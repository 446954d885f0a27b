//! A Go service with portalock as a submodule.

use super::{Application, VERSION, block, needed_besides_libc, next_version, run};
use crate::support::go::home;

const PAGE: &str = "bindings/go/README.md";

const FILES: [(&str, &str); 3] = [
    (
        "main.go",
        r#"package main
        import ("context"; "log"; "os")
        import portalock "github.com/portalock/portalock/bindings/go"
        func work(url string) error {
            client, err := portalock.NewClient(url)
            if err != nil { return err }
            defer client.Close()
            return client.WithLock(context.Background(), "application", func(context.Context) error { return nil })
        }
        func main() {
            if err := work(os.Args[1]); err != nil { log.Fatal(err) }
        }"#,
    ),
    (
        "main_test.go",
        r#"package main
        import "testing"
        func TestWork(t *testing.T) { if err := work("memory://tests"); err != nil { t.Fatal(err) } }"#,
    ),
    ("tool/main.go", "package main\nfunc main() {}"),
];

#[test]
fn a_service_is_linted_tested_upgraded_and_rolled_back() {
    let application = Application::new();
    let go = |script: &str| {
        let mut shell = application.shell_with_stand_in(script);
        shell.env("GOCACHE", home().join("cache")).env("GOPROXY", "off");
        run(shell.env("GOFLAGS", "").env("GOTOOLCHAIN", "local"))
    };
    for (name, text) in FILES {
        application.write(name, text);
    }
    go(&format!("go mod init service\n{}", block(PAGE, "git submodule add")));
    application.commit_and_clone();
    go(&block(PAGE, "go vet"));
    go("CGO_ENABLED=0 go build -o /dev/null ./tool");
    assert!(application.builds().is_empty());

    let build = || {
        assert!(go(&block(PAGE, "go test")).contains("ok  \tservice"));
        // The package does not tell the library's version, so it is read from the binary.
        let versions = format!("({VERSION}|{})$", next_version());
        let found =
            go(&format!(r#"./service "$SERVER"; grep -zoaE '{versions}' service | sort -zu"#));
        found.trim_end_matches('\0').to_owned()
    };
    assert_eq!(build(), VERSION);
    assert_eq!(needed_besides_libc(&application.path("service")), [""; 0]);

    let next = application.publish_next_version();
    go(&block(PAGE, "checkout COMMIT").replace("COMMIT", &next));
    assert_eq!(build(), next_version());
    go("git revert --no-edit HEAD");
    assert_eq!(build(), VERSION);
    assert_eq!(application.builds(), [VERSION, &next_version()]);
}
