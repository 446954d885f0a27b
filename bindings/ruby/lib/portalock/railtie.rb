# frozen_string_literal: true

module Portalock
  # Connects the gem with a Rails application, before the application's own initializers run.
  # @api private
  class Railtie < ::Rails::Railtie
    initializer "portalock.configure", before: :load_config_initializers do
      Portalock.logger = ::Rails.logger unless Log.chosen?
      Portalock.configure { |config| config.notifications ||= ActiveSupport::Notifications }
      require_relative "active_job"
      require_relative "sidekiq" if defined?(::Sidekiq::Worker)
      ActiveSupport.on_load(:active_support_test_case) { parallelize_setup { JobTests.parallel! } }
    end
  end
end
