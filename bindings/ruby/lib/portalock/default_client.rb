# frozen_string_literal: true

module Portalock
  # The settings of the default client. {Portalock.configure} yields them.
  class Configuration
    include Described

    # @return [Hash] the options of {Client#initialize}
    attr_accessor :client_options
    # @return [Hash] the defaults for the options of {Portalock.synchronize}, and of jobs
    attr_accessor :lock_options
    # @return [#instrumenter, nil] where to report waits, holds and losses. In Rails, ActiveSupport::Notifications
    attr_accessor :notifications
    # The Sidekiq server middleware that has to see a normal return when a job limit sends a job back to run later. Such
    # a job skips the rest of any unlisted middleware with a +throw+, so that it counts neither as a success nor as a
    # failure. In unlisted middleware, only the +ensure+ clauses run then, and not the code after +yield+.
    #
    # Subclasses of a class in this list count too, so Object stands for all middleware. A worker reads the list when it
    # starts.
    # @return [Array<Class, String>] the classes, or their names
    attr_accessor :returning_middleware
    attr_writer :url

    def initialize
      @url = @notifications = nil
      @client_options = {}
      @lock_options = {}
      @returning_middleware = %w[Sentry::Sidekiq::SentryContextServerMiddleware
                                 PrometheusExporter::Instrumentation::Sidekiq]
    end

    # @return [String] the server's URL. The default is PORTALOCK_URL, then REDIS_URL, then Redis's default port on this
    #   host
    def url = chosen_url || "redis://127.0.0.1:6379"

    # @return [String, nil] the URL from the settings or the environment, if there is one
    # @api private
    def chosen_url = [@url, *ENV.values_at("PORTALOCK_URL", "REDIS_URL")].find { |url| !url.to_s.empty? }

    # @api private
    def url_set? = !@url.to_s.empty?

    # The same as {Portalock.logger=}.
    def logger=(logger)
      Log.logger = logger
    end

    # Leaves out the URL, which may contain a password.
    def inspect = "#<#{self.class}>"
  end

  @configuration = Configuration.new
  @client = nil
  @directory_before_daemon = nil
  @making = RelayingMutex.new

  class << self
    # Changes the settings of the default client. Locks that exist already keep their client.
    #
    # @yieldparam configuration [Configuration]
    # @return [nil]
    def configure
      yield @configuration
      TrapContext.outside { @making.synchronize { @client = nil } }
    end

    # @return [Client] the default client. It is made at its first use, and again after {.configure} or after it was
    #   closed. It works in forked children too
    def client
      known = @client
      known = nil if known&.closed?
      return known if known

      @making.synchronize do
        @client = nil if @client&.closed?
        @client ||= new_client
      end
    end

    # Runs the block under a lock of the default client, as {Client#lock} does.
    #
    # @param permits [Integer, nil] take a permit of a {Semaphore} in place of the lock
    # @param hold [Boolean] give the block the {Hold} in place of the lock
    # @param options [Hash] those of {Client#lock}
    # @yieldparam lock [Lock, Hold]
    # @return [Object] the result of the block
    # @raise [Busy] somebody else has the lock
    # @raise [Error] as {Lock#synchronize} does
    def synchronize(name, permits: nil, hold: false, **options, &block)
      raise ArgumentError, "Portalock.synchronize needs a block" unless block

      hold &&= Arguments.flag(:hold, hold)
      defaults = @configuration.lock_options
      lock = new_lock(name, permits, defaults.empty? ? options : defaults.merge(options))
      hold ? use(lock) { yield lock.hold } : use(lock, &block)
    end

    # Runs the block under this lock, and then closes the lock. Reports the wait, the hold and a loss to
    # {Configuration#notifications}, if that is set.
    # @api private
    def use(lock, &block)
      notifications = @configuration.notifications
      notifications ? ReportedUse.new(lock, notifications.instrumenter).run(&block) : lock.synchronize(&block)
    ensure
      lock.close
    end

    # @api private
    attr_reader :configuration

    # @api private
    attr_accessor :directory_before_daemon

    # {Client#locked?} of the default client.
    def locked?(name, timeout: 1) = client.locked?(name, timeout:)

    # @return [Logger, nil] the logger that the program has set
    def logger = Log.logger

    # Sends the log of all clients to a logger. nil turns the log off. The C library produces only the messages that the
    # logger's level accepts at this moment, so set the logger again after you have lowered its level.
    #
    # Until this method is called, warnings and errors go to standard error, once for each kind. The environment
    # variable PORTALOCK_LOG changes that: off, error, warn, info or debug writes all lines up to this level.
    def logger=(logger)
      Log.logger = logger
    end

    private

    # The default client may first be used after Process.daemon has changed the working directory. So the relative paths
    # of its password file and TLS files are also tried in the earlier directory.
    def new_client
      # A startup hook of Sidekiq can use the default client before the check after the last hook has run.
      ServerCheck.verify
      options = @configuration.client_options
      url = (EnvironmentUrl.under_run(options) unless @configuration.url_set?) || @configuration.url
      url, options = FilePaths.new(@directory_before_daemon).resolve(url, options) if @directory_before_daemon
      Client.new(url, **options)
    end

    def new_lock(name, permits, options)
      return client.lock(Maker.permit(name, permits, options[:take] || 1), **options) if permits

      # A shortcut: most callers pass no option but +timeout+, and {Client#lock} would spend a tenth of the time of a
      # whole +synchronize+ on checking its other options.
      timeout = options.delete(:timeout) { :default }
      options.empty? ? Lock.new(client, name, nil, timeout) : client.lock(name, timeout:, **options)
    end
  end
end
