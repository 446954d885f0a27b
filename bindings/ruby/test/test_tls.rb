# frozen_string_literal: true

require_relative "helper"
require_relative "authority"

# A server that speaks TLS and wants a certificate.
class TLSTest < PortalockTest
  def setup
    super
    @dirs = Array.new(2) { Dir.mktmpdir("portalock-ruby") }
    @known, @other = @dirs.map { |dir| Authority.new(dir) }
    certificate, key = @known.certify("server")
    port = TCPServer.open("127.0.0.1", 0) { |socket| socket.addr[1] }
    @secure = RedisServer.new("--tls-port", port.to_s, "--tls-cert-file", certificate, "--tls-key-file", key,
                              "--tls-ca-cert-file", @known.ca, "--tls-auth-clients", "yes")
    @url = "rediss://127.0.0.1:#{port}"
    @mine = { tls_ca_file: @known.ca, tls_client_certificate: @known.certify("client") }
  end

  def teardown
    super
    @secure&.stop
    FileUtils.rm_rf(@dirs)
  end

  def lock(url: @url, **settings)
    client(url, **settings).lock("tls")
  end

  def test_a_trusted_client_can_hold_and_wait
    held, waiting = Array.new(2) { lock(**@mine, keepalive: 10) }
    held.acquire
    refute waiting.try_acquire
    thread = Thread.new { waiting.acquire(timeout: LONG) }
    eventually("a waiter") { @secure.members("tls") == 2 }
    held.release
    thread.join
    assert_predicate waiting, :held?
    [{ **@mine, tls_ca_file: @other.ca, tls_insecure_no_verification: true },
     { url: "#{@url}?ssl_ca_certs=#{@known.ca}", tls_client_certificate: @mine[:tls_client_certificate] }].each do |ways|
      refute lock(**ways).try_acquire
    end
  end

  def test_a_failed_verification_raises_a_tls_error
    { tls_ca_file: @other.ca, tls_server_name: "other.example", tls_client_certificate: nil }.each do |name, value|
      error = assert_raises(Portalock::TLSError, name.to_s) { lock(**@mine, name => value).acquire }
      refute_predicate error, :retryable?
    end
  end

  def texts
    { tls_ca_pem: File.read(@known.ca),
      tls_client_certificate_pem: @mine[:tls_client_certificate].map { |file| File.read(file) } }
  end

  def test_texts_serve_a_forked_child_after_the_program_has_wiped_its_own
    given = texts
    made = client(@url, **given)
    given.values.flatten.each(&:clear)
    child = fork { exit!(made.lock("tls").try_acquire ? 0 : 1) }
    assert_predicate Process.wait2(child).last, :success?
    assert lock(**texts, tls_client_certificate_pem: texts[:tls_client_certificate_pem].join).acquire(timeout: LONG)
  end

  def test_wrong_texts_are_refused_and_not_shown
    certificate, key = texts[:tls_client_certificate_pem]
    [{ tls_ca_pem: key }, { tls_client_certificate_pem: [key, certificate] }, { tls_client_certificate_pem: [key] * 3 },
     { tls_client_certificate_pem: "#{key}\0" }, { tls_ca_file: @known.ca },
     { tls_client_certificate: @mine[:tls_client_certificate] }].each do |wrong|
      error = assert_raises(Portalock::Invalid, wrong.keys.to_s) { lock(**texts, **wrong) }
      refute_includes error.full_message, key.lines[1].chomp
    end
  end

  def test_wrong_tls_options_are_refused
    error = assert_raises(Portalock::Invalid) { lock(**@mine, tls_ca_file: "/nonexistent/ca.pem") }
    assert_match(%r{/nonexistent/ca\.pem}, error.message)
    [{ keepalive: 1 }, { keepalive: 43_201 }, { tls_client_certificate: ["one"] }].each do |wrong|
      assert_raises(Portalock::Invalid, wrong.to_s) { lock(**@mine, **wrong) }
    end
    assert_raises(Portalock::Invalid) { client("redis://127.0.0.1", **@mine) }
  end
end
