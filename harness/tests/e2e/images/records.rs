//! A run records the project, the images and the variables that it tested.

use super::reporter;
use crate::squall::SQUALL;

const STACK: &str = r#"
name: shop
services:
  db:
    image: ${IMAGE:?}
    profiles: [store]
    healthcheck: {disable: true}
    environment: [DB_PASSWORD, URL]
x-squall:
  client: {op-sets: [echo], argv: [sed, -u, 's/"f":"echo"/"type":"ok"/']}
"#;

const MORE: &str = "services: {db: {command: ['echo $WORD $$DB_PASSWORD $$URL; exec sleep 600']}}";

const SECRETS: [(&str, &str); 2] = [("DB_PASSWORD", "hunter2"), ("URL", "pg://me:hunter3@db")];

#[test]
fn a_run_names_what_it_tested_and_repeats_with_the_variables_of_the_shell() {
    let images = reporter();
    for (file, text) in [("stack.yaml", STACK), ("more.yaml", MORE), ("settings", "WORD=word")] {
        images.folder.write(file, text);
    }
    let squall = |env: &[(&str, &str)], args: &str| {
        let mut squall = images.folder.command(SQUALL);
        squall.envs(env.iter().copied());
        images.run(squall, args)
    };
    let test = "test -f stack.yaml -f more.yaml --profile store --env-file settings -w echo --time-limit 1s";
    let said = squall(&SECRETS, &format!("{test} -o var.IMAGE=./sh.tar")).code(0);

    let digest = images.shell("grep -o 'Config[^,]*' sh.image/manifest.json | grep -o '[0-9a-f]\\{64\\}'");
    let digest = format!("sha256:{}", digest.trim());
    assert!(said.line("project").ends_with("shop, with $DB_PASSWORD IMAGE=./sh.tar $URL $WORD"), "{said:#?}");
    assert!(said.line("image").ends_with(&format!("./sh.tar {}", &digest[..19])), "{said:#?}");
    let options = " -o variables=DB_PASSWORD:";
    assert!(said.line("again").contains(options), "{said:#?}");
    let run = images.folder.latest();
    assert_eq!(run.config()["tested"]["images"]["./sh.tar"].as_str(), Some(&*digest));
    assert!(run.holds("report.html", &digest) && run.holds("report.html", "IMAGE=./sh.tar"));

    assert!(
        squall(&[], "rerun latest --runs 1")
            .code(254)
            .stderr
            .contains("set the variables DB_PASSWORD and URL")
    );
    images.folder.write("settings", "WORD=other");
    let again = said.line("again").strip_prefix("squall ").unwrap();
    assert!(squall(&SECRETS, again).stderr.contains("WORD differs from the first run."));
    images.folder.write("settings", "WORD=word");
    let said = squall(&SECRETS, "rerun latest --runs 1");
    assert!(
        said.stdout.contains("not invalid in 1 run") && said.stderr.contains("WORD differs"),
        "{said:#?}"
    );
    squall(&SECRETS, "test --replay latest").code(0);
    assert_eq!(images.folder.latest().config()["tested"], run.config()["tested"]);
    let results = images.folder.results();
    assert_eq!(images.shell(&format!("grep -rl hunter {} || true", results.display())), "");
}
