# frozen_string_literal: true

require_relative "helper"
require_relative "authority"

# Relative paths of password files and TLS files, in a process that has forked and changed its working directory.
class PathsTest < PortalockTest
  # A URL has to escape several of these characters.
  DIRECTORY = "café a&b=%41+#?"
  TLS_OPTIONS = 'tls_ca_file: Pathname("ca.pem"), tls_client_certificate: %w[client.pem client.key]'
  TLS_PARAMETERS = %w[tls_ca_file=ca.pem&tls_cert_file=client.pem&tls_key_file=client.key
                      ssl_ca_certs=ca%2Epem&ssl_certfile=client.pem&ssl_keyfile=./client.key].freeze

  def setup
    super
    @root = Dir.mktmpdir("portalock-ruby")
    @home = File.join(@root, DIRECTORY)
    Dir.mkdir(@home)
    File.write(File.join(@home, "secret"), "of-carl\n")
    server.run("ACL", "SETUSER", "carl", "on", ">of-carl", "~*", "+@all")
    server.run("ACL", "SETUSER", "carl", "&*") # Redis 6.0 refuses this rule, and does not need it.
    @url = "#{server.url}?user=carl"
  end

  def teardown
    super
    @secure&.stop
    FileUtils.rm_rf(@root)
  end

  def test_a_daemon_finds_the_password_file
    assert_daemon_locks(@url, 'client = Portalock::Client.new(url, password_file: "secret")')
    assert_daemon_locks("#{@url}&password_file=secret", "client = Portalock::Client.new(url)")
    assert_daemon_locks("#{@url}&password_file=secret", 'client = Portalock::Client.new(url, password_file: "secret")')
  end

  def test_a_daemon_finds_the_tls_files
    url = start_secure_server
    assert_daemon_locks(url, "client = Portalock::Client.new(url, #{TLS_OPTIONS})")
    TLS_PARAMETERS.each { |query| assert_daemon_locks("#{url}?#{query}", "client = Portalock::Client.new(url)") }
  end

  def test_the_default_client_finds_its_file_whether_or_not_it_was_used_before
    ["", "Portalock.client"].each do |use|
      assert_daemon_locks("#{@url}&password_file=secret", "ENV['PORTALOCK_URL'] = url; #{use}")
      assert_daemon_locks(@url, <<~RUBY)
        Portalock.configure { |config| config.url = url; config.client_options = { password_file: "secret" } }
        #{use}
      RUBY
    end
  end

  def test_a_child_takes_the_file_of_its_own_directory_if_there_is_one
    assert_daemon_locks(@url, <<~RUBY, after: "Dir.chdir(ARGV[2])")
      client = Portalock::Client.new(url, password_file: "secret")
      File.rename("secret", "../secret")
      File.write("secret", "wrong")
    RUBY
  end

  def test_a_new_default_client_prefers_the_present_directory
    FileUtils.mv(File.join(@home, "secret"), @root)
    File.write(File.join(@home, "secret"), "wrong\n")
    assert_daemon_locks("#{@url}&password_file=secret", "ENV['PORTALOCK_URL'] = url", after: "Dir.chdir(ARGV[2])")
  end

  private

  # Runs +boot+, calls Process.daemon, and asserts that the daemon gets the lock. The daemon inherits the output pipe,
  # so +io.read+ returns only when the daemon has ended.
  def assert_daemon_locks(url, boot, after: "")
    io = ruby(<<~RUBY, url, @home, @root)
      require "pathname"
      url = ARGV[0]
      client = nil
      Dir.chdir(ARGV[1])
      #{boot}
      Process.daemon(false, true)
      #{after}
      (client || Portalock.client).lock("#{lock_name}", timeout: #{LONG}) { puts "holds" }
    RUBY
    assert_equal "holds\n", io.read, "#{url} #{boot}"
  ensure
    io&.close
  end

  def start_secure_server
    authority = Authority.new(@root)
    certificate, key = authority.certify("server")
    FileUtils.cp([authority.ca, *authority.certify("client")], @home)
    port = TCPServer.open("127.0.0.1", 0) { |socket| socket.addr[1] }
    @secure = RedisServer.new("--tls-port", port.to_s, "--tls-cert-file", certificate, "--tls-key-file", key,
                              "--tls-ca-cert-file", authority.ca, "--tls-auth-clients", "yes")
    "rediss://127.0.0.1:#{port}"
  end
end
