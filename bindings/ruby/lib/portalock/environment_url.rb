# frozen_string_literal: true

module Portalock
  # Chooses between PORTALOCK_URL and REDIS_URL in a process that <tt>portalock run</tt> has started. That command sets
  # PORTALOCK_URL for its child, by default without the password. PORTALOCK_URL takes precedence over REDIS_URL. So the
  # child could lack the password, or use another server than the application's other processes, which go by REDIS_URL.
  # @api private
  module EnvironmentUrl
    # The URL parameters that <tt>portalock run</tt> removes because they contain passwords, as in
    # src/bin/portalock/secret.rs.
    PASSWORD = /\A(?:pass|password|sentinel_password|ssl_password)=/
    REDIRECTED = "portalock run has set PORTALOCK_URL, which names another server or prefix than REDIS_URL. So this " \
                 "process may hold a lock together with one that uses REDIS_URL. Set config.url to the URL of your " \
                 "application's locks, or start the task with `env -u PORTALOCK_URL`"
    private_constant :PASSWORD, :REDIRECTED

    class << self
      # Warns once if <tt>portalock run</tt> has set PORTALOCK_URL to another server or prefix than REDIS_URL has.
      # @param options [Hash] the options of the default client
      # @return [String, nil] REDIS_URL, if this process runs under <tt>portalock run</tt>, PORTALOCK_URL is the same
      #   URL without its password, and there is no password file. Otherwise nil
      def under_run(options)
        own = variable("PORTALOCK_URL")
        application = variable("REDIS_URL")
        return if own.empty? || application.empty? || !ENV.key?("PORTALOCK_NAME")

        Log.once(:redirected, REDIRECTED) if redirected?(own, application, options)
        application if own == without_password(application) && !password_file?(own, options)
      end

      private

      def variable(name) = ENV.fetch(name, "").b

      def password_file?(url, options) = options[:password_file] || parameter(url, "password_file")

      def redirected?(own, application, options)
        is_chosen_by_run = without_password(own) == variable("PORTALOCK_RUN_URL")
        is_chosen_by_run && locks_of(own, options) != locks_of(application, options)
      end

      def without_password(url)
        place, parameters = split(url)
        place = place.sub(%r{//([^:@/]*)(?::.*)?@}) { Regexp.last_match(1).then { _1.empty? ? "//" : "//#{_1}@" } }
        kept = parameters.grep_v(PASSWORD)
        kept.empty? ? place : "#{place}?#{kept.join("&")}"
      end

      # Returns the server and the prefix of a URL. Only these decide which locks exclude each other: the login and the
      # database number do not.
      def locks_of(url, options)
        server = split(url).first.downcase.sub(%r{\A[^/]*//(?:.*@)?}, "").sub(%r{/\d*/?\z}, "").delete_suffix(":6379")
        [server.sub(/\Alocalhost\b/, "127.0.0.1"), (options[:prefix] || parameter(url, "prefix")).to_s.b]
      end

      def parameter(url, name)
        pair = split(url).last.find { |one| one.start_with?("#{name}=") }
        FilePaths.decode(pair.partition("=").last) if pair
      end

      def split(url)
        place, _, query = url.strip.partition("?")
        [place, query.split("&")]
      end
    end
  end
end
