# frozen_string_literal: true

require_relative "helper"

# Holds that outlive their connection.
class ReconnectTest < PortalockTest
  def test_a_hold_with_reconnect_outlives_its_connection
    own = client
    options = { reconnect: true, session_timeout: 2, grace: 0, fencing_clock: true, fencing_expiry: 3600 }
    own.lock(lock_name, timeout: LONG, **options) do |lock|
      token = lock.fencing_token
      assert_operator token, :>, 1 << 50
      server.cut(lock_name)
      eventually("the return") { own.stats.returns == 1 }
      assert_equal token, lock.fencing_token
      assert_equal [false], own.holders(lock_name).map(&:away)
    end
  end

  def test_an_expiry_needs_the_clock
    assert_raises(Portalock::Invalid) { client.lock(lock_name, fencing_expiry: 1) }
  end
end
