# frozen_string_literal: true

require_relative "helper"
require "active_support"
require "active_support/json"
require "portalock/jobs/job_locks"
require "portalock/jobs/opaque"

# What loggers and error reporters see when they dump the gem's objects with Active Support.
class JsonTest < PortalockTest
  def dumped(object) = JSON.parse({ kept: object }.to_json).fetch("kept")

  def test_no_json_has_the_password
    configuration = Portalock::Configuration.new
    configuration.url = "#{server.url}?pass=top-secret"
    assert_equal "#<Portalock::Client>", dumped(client(configuration.url))
    assert_equal "#<Portalock::Configuration>", dumped(configuration)
  end

  def test_locks_and_holds_show_their_names
    lock = client.lock("a", timeout: LONG)
    lock.synchronize(hold: true) do |hold|
      assert_equal '#<Portalock::Lock "a" held>', dumped(lock)
      assert_equal '#<Portalock::Hold "a">', dumped(hold)
      assert_equal lock.to_json, Portalock::JobLocks.new([lock]).to_json
    end
    lock.close
    assert_equal '#<Portalock::Lock "a" closed>', dumped(lock)
  end

  def test_semaphores_and_terms_show_their_names
    assert_equal '#<Portalock::Semaphore "s">', dumped(client.semaphore("s", 2))
    client.campaign("c") { |term| assert_equal '#<Portalock::Term "c">', dumped(term) }
  end

  def test_structs_errors_and_opaque_objects_keep_their_json
    assert_equal 0, dumped(client.stats).fetch("acquires")
    assert_equal "gone", dumped(Portalock::Lost.new("gone"))
    assert_nil dumped(Object.new.extend(Portalock::Opaque))
  end
end
