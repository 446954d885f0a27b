# frozen_string_literal: true

require_relative "helper"

# Flags that get a String, as from the environment. Each test has a process of its own, because a flag warns only once.
class FlagsTest < PortalockTest
  def output_of(code)
    process = ruby("Portalock.configure { _1.url = ARGV[0] }; client = Portalock.client; #{code}", server.url)
    process.read
  ensure
    process&.close
  end

  def warned_flags(output) = output.scan(/: (\w+) is on/).flatten

  def test_each_flag_warns_once_and_never_shows_the_text
    output = output_of(<<~'RUBY')
      require "logger"
      Portalock.logger = Logger.new($stdout, level: :warn)
      2.times do
        # A new client does not connect.
        Portalock::Client.new("rediss://127.0.0.1:1", tls_insecure_no_verification: "false", shared_connection: "0")
        client.lock("a", fencing: "", reconnect: "top-secret", disclose: "\xFF", shared: "no")
        Portalock.synchronize("a", hold: "off") { nil }
      end
    RUBY
    assert_equal %w[disclose fencing hold reconnect shared shared_connection tls_insecure_no_verification],
                 warned_flags(output).sort, output
    refute_includes output, "top-secret"
  end

  def test_a_string_turns_its_flag_on_and_warns_unless_it_says_so
    output = output_of(<<~RUBY)
      lock = client.lock("b", fencing: "true", linger: "1", reconnect: false)
      lock.synchronize(shared: "false", hold: "false") { |hold| p [hold.class, lock.holders(timeout: 20).first.mode] }
    RUBY
    assert_includes output, "[Portalock::Hold, :shared]"
    assert_equal %w[hold shared], warned_flags(output).sort
  end
end
