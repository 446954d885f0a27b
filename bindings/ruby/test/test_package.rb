# frozen_string_literal: true

require_relative "helper"
require "open3"

# The package: how the gem finds the library, how it is built and installed, and its signatures.
class PackageTest < PortalockTest
  SOURCES = Dir[File.join(GEM, "{lib,test}/**/*.rb"), File.join(ROOT, "examples/ruby/*.rb")]
  # The environment for a program that must not inherit settings of this one.
  CLEAN = { "RUBYOPT" => nil, "RUBYLIB" => nil, "BUNDLE_GEMFILE" => nil }.freeze

  USE = <<~RUBY
    require "portalock"
    client = Portalock::Client.new(ARGV[0])
    puts client.lock(ARGV[1]).synchronize { |lock| lock.verify }
    puts $LOADED_FEATURES.grep(/portalock/).first
    puts File.readlines("/proc/self/maps").grep(/libportalock/).first.split.last
  RUBY

  def setup
    super
    @dir = File.realpath(Dir.mktmpdir("portalock-gem"))
  end

  def teardown
    super
    FileUtils.rm_rf(@dir)
  end

  def run_successfully(env, *command, **options)
    said, status = Open3.capture2e(CLEAN.merge(env), *command, **options)
    assert_predicate status, :success?, said
    said
  end

  def gem_of(folder)
    run_successfully({}, "gem", "build", "portalock.gemspec", "--output", "#{@dir}/portalock.gem", chdir: folder)
    "#{@dir}/portalock.gem"
  end

  # The gem and the Go module are published alone, so each needs the licence.
  def test_each_package_has_the_licence_of_the_project
    terms = File.read(File.join(ROOT, "LICENSE"))
    %w[ruby go].each { |language| assert_equal terms, File.read(File.join(ROOT, "bindings", language, "LICENSE")) }
  end

  # The ffi gem of the system must be found, too.
  def home
    { "GEM_HOME" => "#{@dir}/home", "GEM_PATH" => ["#{@dir}/home", *Gem.path].join(":") }
  end

  def install(file)
    run_successfully(home, "gem", "install", "--local", "--no-document", file)
  end

  def test_the_gem_can_be_built_installed_and_used
    said = install(gem_of(GEM))
    assert_match(/Successfully installed portalock-#{Portalock::VERSION}/, said)
    verified, from, = run_successfully(home, RbConfig.ruby, "-W", "-e", USE, server.url, lock_name).lines(chomp: true)
    assert_equal "true", verified
    assert from.start_with?("#{@dir}/home/gems/portalock-#{Portalock::VERSION}/lib"), from
    files = Dir.chdir("#{@dir}/home/gems/portalock-#{Portalock::VERSION}") { Dir["**/*.*"] }
    assert_includes files, "sig/portalock.rbs"
    assert_includes files, "README.md"
    assert_path_exists "#{@dir}/home/gems/portalock-#{Portalock::VERSION}/LICENSE"
  end

  def test_a_gem_that_contains_the_library_needs_no_other
    FileUtils.cp_r(GEM, "#{@dir}/source")
    FileUtils.cp(ENV.fetch("PORTALOCK_LIBRARY"), "#{@dir}/source/lib/portalock/libportalock.so")
    install(gem_of("#{@dir}/source"))
    env = home.merge("PORTALOCK_LIBRARY" => nil)
    *, loaded = run_successfully(env, RbConfig.ruby, "-W", "-e", USE, server.url, lock_name).lines(chomp: true)
    assert loaded.start_with?("#{@dir}/home/gems"), loaded
  end

  # Loads the gem in a new process, after the code +before+ has run there.
  def load_with(env, *options, before: "", gem: GEM)
    code = "out = $stdout.dup; #{before}; require 'portalock'; out.puts :loaded"
    Open3.capture2e(CLEAN.merge(env), RbConfig.ruby, "-W", *options, "-I", "#{gem}/lib", "-e", code).first
  end

  # Returns an environment in which only pkg-config finds the library, under its last name.
  def library_for_pkg_config(folder)
    skip "pkg-config is not installed" unless system("command -v pkg-config >/dev/null")
    FileUtils.mkdir_p(folder)
    FileUtils.cp(ENV.fetch("PORTALOCK_LIBRARY"), "#{folder}/#{Portalock::Library::PLAIN}")
    File.binwrite("#{@dir}/portalock.pc", "libdir=#{folder}\nName: portalock\nDescription: x\nVersion: 0.1.0\n")
    { "PORTALOCK_LIBRARY" => nil, "PKG_CONFIG_PATH" => @dir, "LD_LIBRARY_PATH" => nil }
  end

  def test_the_gem_loads_whatever_the_state_of_its_process
    env = library_for_pkg_config(@dir)
    ["trap(:CHLD, 'IGNORE')", "$stdin.close", "ENV['PORTALOCK_LOG'] = 255.chr",
     "Dir.mkdir('#{@dir}/gone'); Dir.chdir('#{@dir}/gone'); Dir.rmdir('#{@dir}/gone')"].each do |before|
      assert_equal "loaded\n", load_with(env.merge("LC_ALL" => "C.UTF-8"), before:), before
    end
  end

  def test_the_gem_loads_in_a_process_that_cannot_run_pkg_config
    env = library_for_pkg_config(@dir).merge("LD_LIBRARY_PATH" => @dir)
    ["$stdout.close", "$stderr.close", "ThreadGroup::Default.freeze", "ENV['PATH'] = '#{@dir}'"].each do |before|
      assert_equal "loaded\n", load_with(env, before:), before
    end
  end

  def test_a_path_that_is_not_ascii_works_in_any_locale
    env = library_for_pkg_config("#{@dir}/bibliothèque")
    %w[C C.UTF-8].product([[], ["-U"]]) do |locale, options|
      assert_equal "loaded\n", load_with(env.merge("LC_ALL" => locale), *options), [locale, options]
      missing = { "LC_ALL" => locale, "PORTALOCK_LIBRARY" => "#{@dir}/bibliothèque/missing.so" }
      assert_includes load_with(missing, *options).b, "(LoadError)"
    end
  end

  def test_a_gem_that_contains_the_library_starts_no_child_process
    FileUtils.cp_r("#{GEM}/lib", @dir)
    FileUtils.cp(ENV.fetch("PORTALOCK_LIBRARY"), "#{@dir}/lib/portalock/#{Portalock::Library::PLAIN}")
    before = "trap(:CHLD) { out.puts :child }"
    assert_equal "loaded\n", load_with({ "PORTALOCK_LIBRARY" => nil }, before:, gem: @dir)
  end

  def test_pkg_config_finds_the_library
    FileUtils.cp(ENV.fetch("PORTALOCK_LIBRARY"), "#{@dir}/#{Portalock::Library::SONAME}")
    File.write("#{@dir}/portalock.pc", "libdir=#{@dir}\nName: portalock\nDescription: x\nVersion: 0.1.0\n")
    env = { "PORTALOCK_LIBRARY" => nil, "PKG_CONFIG_PATH" => @dir }
    skip "pkg-config is not installed" unless system("command -v pkg-config >/dev/null")
    assert_equal "loaded\n", load_with(env)
  end

  def test_a_missing_library_error_lists_all_places
    said = load_with({ "PORTALOCK_LIBRARY" => "/nonexistent/libportalock.so" })
    assert_match(/LoadError/, said)
    assert_match(%r{^  /nonexistent/libportalock\.so: }, said)
    refute_match(/^  libportalock\.so/, said, "another place was tried")
    # cargo puts the folder of its build into the loader's path.
    said = load_with({ "PORTALOCK_LIBRARY" => "", "PKG_CONFIG_PATH" => @dir, "LD_LIBRARY_PATH" => nil })
    skip "the library is installed here" if said == "loaded\n"
    assert_match(/^  libportalock\.so\.0: /, said)
    assert_match(/\$PORTALOCK_LIBRARY/, said)
  end

  def test_another_library_is_refused
    assert_match(/pl_version/, load_with({ "PORTALOCK_LIBRARY" => "libc.so.6" }))
  end

  def test_ruby_has_no_warning_for_any_source
    SOURCES.each do |path|
      assert_equal "Syntax OK\n", Open3.capture2e(RbConfig.ruby, "-wc", path).first, path
      assert_operator File.readlines(path).size, :<, 500, path
      assert_match(/\A# frozen_string_literal: true\n/, File.read(path), path)
    end
  end

  def signatures
    require "rbs"
    source = File.read(File.join(GEM, "sig/portalock.rbs"))
    parsed = RBS::Parser.parse_signature(RBS::Buffer.new(name: "portalock.rbs", content: source))
    parsed.is_a?(Array) && parsed.last.is_a?(Array) ? parsed.last : parsed
  rescue LoadError
    skip "rbs is not installed"
  end

  # The signatures have every public method, and no others.
  def test_the_signatures_have_every_method
    described = described_names
    [Portalock::Client, Portalock::Lock].each do |klass|
      name = klass.name.split("::").last.to_sym
      written = klass.public_instance_methods(false) - %i[pointer register start_pump begin_term note_lost_term]
      assert_equal written.sort, (described[name] - [:initialize]).sort
    end
    errors = Portalock.constants.select { |name| error?(Portalock.const_get(name)) }
    assert_empty errors - described.keys
    assert_empty described.keys - Portalock.constants
  end

  # The method names of each class.
  def described_names
    classes = signatures.first.members.grep(RBS::AST::Declarations::Class)
    classes.to_h do |declaration|
      members = declaration.members.select { |m| m.respond_to?(:kind) || m.respond_to?(:ivar_name) }
      [declaration.name.name, members.map(&:name)]
    end
  end

  def error?(constant)
    constant.is_a?(Class) && constant <= Portalock::Error
  end

  def test_the_signatures_are_valid
    signatures
    environment = RBS::EnvironmentLoader.new
    environment.add(path: Pathname(File.join(GEM, "sig")))
    builder = RBS::DefinitionBuilder.new(env: RBS::Environment.from_loader(environment).resolve_type_names)
    [:Client, :Lock, :Holder, :Loss, :Timeout].each do |name|
      type = RBS::TypeName.new(name: name, namespace: RBS::Namespace.parse("::Portalock"))
      assert_operator builder.build_instance(type).methods.size, :>, 1
    end
  end
end
