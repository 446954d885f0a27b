# frozen_string_literal: true

module Portalock
  # Finds the server's URL in the environment. <tt>portalock run</tt> sets PORTALOCK_URL for its command, without the
  # password. That hides the REDIS_URL by which the rest of an application finds its locks.
  # @api private
  module EnvironmentUrl
    DEFAULT = "redis://127.0.0.1:6379"
    # The parameters that <tt>portalock run</tt> removes, as in src/bin/portalock/secret.rs.
    PASSWORD = /\A(?:pass|password|sentinel_password|ssl_password)=/
    REDIRECTED = "portalock run has set PORTALOCK_URL to another server or prefix than REDIS_URL, so this process " \
                 "can hold a lock together with one that uses REDIS_URL. Set config.url to the URL of your " \
                 "application's locks, or start the task with `env -u PORTALOCK_URL`"
    private_constant :DEFAULT, :PASSWORD, :REDIRECTED

    class << self
      # @return [String] PORTALOCK_URL, then REDIS_URL, then the default port of this host
      def find(has_password_file:)
        own, application = variables
        return application if !has_password_file && lacks_only_password?(own, application)

        own || application || DEFAULT
      end

      # Warns once if a run has taken this process away from the locks of its application.
      def warn_if_redirected
        own, application, chosen_by_run = variables
        return unless own && application && without_password(own) == chosen_by_run

        Log.once(:redirected, REDIRECTED) unless locks_of(own) == locks_of(application)
      end

      private

      def variables
        ENV.values_at("PORTALOCK_URL", "REDIS_URL", "PORTALOCK_RUN_URL").map do |url|
          Arguments.relabel(url) unless url.to_s.empty?
        end
      end

      def lacks_only_password?(own, application)
        return false unless own && application && ENV.key?("PORTALOCK_NAME")

        own.b == without_password(application).b && !own.b.match?(/[?&]password_file=/)
      end

      def without_password(url)
        place, parameters = split(url)
        place = place.sub(%r{//([^:@/]*)(?::.*)?@}) { Regexp.last_match(1).then { _1.empty? ? "//" : "//#{_1}@" } }
        kept = parameters.grep_v(PASSWORD)
        Arguments.relabel(kept.empty? ? place : "#{place}?#{kept.join("&")}")
      end

      # The server and the prefix. The login and the database do not change which locks exclude each other.
      def locks_of(url)
        place, parameters = split(url)
        server = place.sub(%r{\A[^/]*//(?:.*@)?}, "").sub(%r{/\d*\z}, "").delete_suffix(":6379")
        [server.sub(/\Alocalhost\b/, "127.0.0.1"), parameters.grep(/\Aprefix=/)]
      end

      def split(url)
        place, _, query = url.b.strip.partition("?")
        [place, query.split("&")]
      end
    end
  end
end
