//! A Rails application with the gem from git. Its Gemfile names no registry, so the other gems are
//! those of the system.

use super::{Application, VERSION, block, inline, next_version};

const PAGE: &str = "bindings/ruby/README.md";
const INITIALIZER: &str = "config/initializers/portalock.rb";

const APPLICATION: &str = r#"
    require "rails"
    require "active_job/railtie"
    Bundler.require
    class App < Rails::Application
      config.eager_load = false
      config.secret_key_base = "x"
      config.logger = Logger.new(nil)
    end
    App.initialize!"#;

fn application() -> Application {
    let application = Application::new();
    let line = block(PAGE, "git: \"URL\"").replace("URL", &application.url());
    let gems = "gem \"railties\", require: false\ngem \"activejob\", require: false";
    application.write("Gemfile", &format!("{gems}\n{line}"));
    application.write("config.ru", "");
    application.write("config/application.rb", APPLICATION);
    application.write(INITIALIZER, &block(PAGE, INITIALIZER));
    application
}

/// Boots the application with these variables, and returns what the expression gives.
fn evaluate(application: &Application, variables: &str, expression: &str) -> String {
    let script = format!("load \"config/application.rb\"; print(({expression}))");
    application.run(&format!("{variables} bundle exec ruby -W0 -e '{script}'"))
}

fn version_under_a_lock(application: &Application) -> String {
    let lock = "Portalock.synchronize(\"job\", timeout: 60) { Portalock.library_version }";
    evaluate(application, "RAILS_ENV=production REDIS_URL=$SERVER", lock)
}

#[test]
fn an_application_is_installed_upgraded_and_rolled_back() {
    let application = application();
    application.run("bundle install");
    application.commit_and_clone();
    let deploy = || {
        application.run(r#"rm -r "$GEM_HOME"; BUNDLE_FROZEN=true bundle install"#);
        version_under_a_lock(&application)
    };
    application.publish_next_version();
    assert_eq!(deploy(), VERSION);
    application.run(&format!("{}; git commit -am Upgrade", inline(PAGE, "bundle update")));
    assert_eq!(deploy(), next_version());
    application.run("git revert --no-edit HEAD");
    assert_eq!(deploy(), VERSION);
}

#[test]
fn each_initializer_boots_without_a_url_and_never_leaves_production_with_localhost() {
    let application = application();
    application.run("bundle install");
    // Making a client does not connect.
    let client = "Portalock.client && Portalock.configuration.url rescue \"#{$!.class}: #{$!}\"";
    let local = "redis://127.0.0.1:6379";
    let invalid = "Portalock::Invalid: the URL has no scheme";
    for (page, in_tests) in [(PAGE, "memory://tests"), ("docs/jobs.md", local)] {
        application.write(INITIALIZER, &block(page, INITIALIZER));
        for (variables, expected) in [
            ("RAILS_ENV=test", in_tests),
            ("RAILS_ENV=development", local),
            ("RAILS_ENV=production SECRET_KEY_BASE_DUMMY=1", invalid),
            ("RAILS_ENV=staging REDIS_URL=", invalid),
            ("RAILS_ENV=production REDIS_URL=memory://chosen", "memory://chosen"),
        ] {
            let said = evaluate(&application, variables, client);
            assert!(said.starts_with(expected), "{page}, {variables}: {said}");
        }
    }
}

#[test]
fn the_build_is_skipped_only_with_the_option_and_a_library_that_loads() {
    let application = application();
    let builds_with = |library: &str| {
        let install = format!("PORTALOCK_LIBRARY={library} bundle install");
        application.run(&format!(r#"rm -rf "$GEM_HOME"; : >"$BUILDS"; {install}"#));
        application.builds().len()
    };
    assert_eq!(builds_with("$LIBRARY"), 1);
    application.run(&block(PAGE, "--use-system-libraries"));
    assert_eq!(builds_with("/nonexistent.so"), 1);
    assert_eq!(version_under_a_lock(&application), VERSION);
    assert_eq!(builds_with("$LIBRARY"), 0);
    let loaded = evaluate(&application, "PORTALOCK_LIBRARY=$LIBRARY", "Portalock.library_version");
    assert_eq!(loaded, VERSION);
}
