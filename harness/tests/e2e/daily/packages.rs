//! The libraries as packages of their ecosystems. In each language, a handler answers a client that verifies it.

use squall_testkit::{has, runs_long_tests};

use super::{prepare, unwrapped};
use crate::squall::Folder;

/// The `client` posts 7 to a.example, and then posts the answer. The handler adds one, and breaks a rule at 8.
fn handles(folder: &Folder, install: &str, test: &str, client: &str, place: &str) {
    prepare(folder, install).code(0);
    let process = format!("name = 'app', argv = ['sh', '-c', 'cd {{folder}}; {client}; exec sleep 600']");
    folder.write("app.toml", format!("nodes = 1\ntest = '{test}'\nprocess = [{{ {process} }}]"));
    unwrapped(folder.squall_once("test -t app.toml --time-limit 1m"))
        .code(1)
        .says("\"not 8\" was broken")
        .says(place);
}

#[test]
fn the_packages_have_the_version_of_squall() {
    let version = env!("CARGO_PKG_VERSION");
    assert!(
        include_str!("../../../sdk/javascript/package.json").contains(&format!("\"version\": \"{version}\""))
    );
    assert!(include_str!("../../../sdk/java/pom.xml").contains(&format!("<version>{version}<")));
}

#[test]
fn the_library_for_javascript_is_a_package() {
    let Some(folder) = has(&["node", "npm"]).then(Folder::new) else { return };
    let test = "import { outside, run } from 'squall';
        outside('a.example', (t, { body }) => (t.always(body !== 8, 'not 8'), { body: body + 1 }));
        run();";
    let client =
        "const post = async (body) => (await fetch('https://a.example', { method: 'POST', body })).text();
        await post(await post('7'));";
    folder.write("test.mjs", test);
    folder.write("client.mjs", client);
    let install = "echo {} > package.json
        npm install --offline --no-audit --install-links \"$CLONE/harness/sdk/javascript\"";
    handles(&folder, install, "node test.mjs", "node client.mjs", "test.mjs:2");
}

#[test]
fn the_library_for_go_is_a_module() {
    let Some(folder) = has(&["go"]).then(Folder::new) else { return };
    let test = r#"package main
        import ("net/http"; "os"; "strings"; "squall")
        func main() {
            if len(os.Args) > 1 {
                first, _ := http.Post("https://a.example", "", strings.NewReader("7"))
                http.Post("https://a.example", "", first.Body)
                return
            }
            squall.Outside("a.example", func(t *squall.T, request squall.OutsideRequest) squall.OutsideResponse {
                t.Always(request.Body != 8.0, "not 8")
                return squall.OutsideResponse{Body: request.Body.(float64) + 1}
            })
            squall.Run()
        }"#;
    folder.write("test.go", test);
    let install = "go mod init own
        go mod edit -require squall@v0.0.0 -replace \"squall=$CLONE/harness/sdk/go\"; go build";
    handles(&folder, install, "own", "./own client", "test.go:10");
}

#[test]
fn the_library_for_java_is_an_artifact_of_maven() {
    let Some(folder) = (runs_long_tests() && has(&["javac", "mvn"])).then(Folder::new) else { return };
    let test = r#"package own;
        import java.net.http.*;
        class Test extends squall.Squall {
            static String post(String body) throws Exception {
                var request = HttpRequest.newBuilder(java.net.URI.create("https://a.example"));
                request.POST(HttpRequest.BodyPublishers.ofString(body));
                return HttpClient.newHttpClient().send(request.build(), HttpResponse.BodyHandlers.ofString()).body();
            }
            public static void main(String[] words) throws Exception {
                outside("a.example", (t, request) -> {
                    t.always(!request.get("body").equals(8L), "not 8", null);
                    return Json.object("body", (Long) request.get("body") + 1);
                });
                if (words.length > 0) post(post("7")); else run();
            }
        }"#;
    folder.write("Test.java", test);
    // The plugins are Debian's, so that Maven needs no registry.
    let install = r#"cp -R "$CLONE/harness/sdk/java" .; cp -RL /usr/share/maven-repo . 2>/dev/null || true
        plugins=maven-repo/org/apache/maven/plugins
        goal() { echo "org.apache.maven.plugins:maven-$1-plugin:$(ls $plugins/maven-$1-plugin | head -1):$2"; }
        mvn -q -o -Dmaven.repo.local="$PWD/maven-repo" -f java "$(goal compiler compile)" "$(goal jar jar)"
        cp java/target/*.jar squall.jar; javac -cp squall.jar -d . Test.java"#;
    let java = "java -cp squall.jar:. own.Test";
    handles(&folder, install, java, &format!("{java} client"), "Test.java:11");
}
