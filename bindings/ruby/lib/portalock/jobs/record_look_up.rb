# frozen_string_literal: true

require_relative "doubtful_copy"
require_relative "query_log"
require_relative "shard"

module Portalock
  # Remembers how Active Job has looked up one record, so that a reload reads the same row: on the same shard, without
  # default scopes, and through the application's own locator or +find+.
  # @api private
  class RecordLookUp
    MAYBE_STALE = "%s.find has given no fresh record, and %s. So a job's argument may be stale once the lock is " \
                  "acquired. Load it again in perform"
    NO_ROW = "the reload of a job's %s has found no row, so the job runs with the copy loaded before the lock was " \
             "acquired. Unless the record was deleted, updates can be lost: set reload: false, and load it again in " \
             "perform"
    private_constant :MAYBE_STALE, :NO_ROW

    # @return [Hash] the changes that the record's own callbacks have made at the look-up, such as defaults
    attr_reader :changes

    # Has to run directly after Active Job's look-up, while the record's shard is still the current one.
    # @param id [String] the record's global id
    def initialize(record, id)
      @record = record
      @id = id
      @changes = record.changes_to_save.deep_dup
      @shard = Shard.new(record.class)
    end

    # @return [Object] the same record with fresh values, or the new one that the application's own locator gives. If no
    #   fresh values can be read, for example because the row is deleted, the record keeps its old values
    def repeat
      @shard.visit { look_up(::GlobalID.parse(@id)) } || @record
    rescue ::ActiveRecord::RecordNotFound
      warn_of_no_row
      @record
    end

    private

    # The job runs with its earlier copy, as it would without a limit. That is harmless if the record is deleted. But
    # the application may have switched its database in a way that the reload cannot see, such as PostgreSQL's schemas.
    def warn_of_no_row = Log.once([@record.class.name, :no_row], format(NO_ROW, @record.class))

    # Uses the application's own locator or +find+ if there is one, because that may choose a shard or preload
    # associations. A plain reload would do neither.
    def look_up(id)
      return ask_locator(id) if own_locator?(id)
      # Before Rails 7, +reload+ is unscoped, and calls the model's +find+, so a plain reload is enough.
      return @record.reload unless @record.respond_to?(:_find_record, true)

      calls_find? && own_find?(id.model_class) ? find_again(id) : reload_unscoped
    end

    def own_locator?(id)
      registry = ::GlobalID::Locator
      locator = registry.send(:locator_for, id) if registry.respond_to?(:locator_for, true)
      !locator.instance_of?(registry::UnscopedLocator)
    end

    def ask_locator(id)
      registry = ::GlobalID::Locator
      found = calls_find? ? registry.locate(id) : registry.locate_many([id], ignore_missing: true).first
      found or raise ::ActiveRecord::RecordNotFound
    end

    # From Rails 8.2 on, Active Job calls a locator's +locate_many+, which uses +where+. A model's +find+ may give
    # another row, for example by a slug. The same change of Rails has added this error.
    def calls_find? = !defined?(::ActiveJob::DeserializationError::RecordNotFound)

    def own_find?(model) = model.method(:find).owner != ::ActiveRecord::Base.method(:find).owner

    # Reloads through the model's own +find+. If that +find+ answers from a cache or a replica, or no longer finds the
    # record (say, a cancelled order), it gives no fresh values. A plain reload is the fallback, but only if it is sure
    # to read the same shard as +find+ would.
    def find_again(id)
      log = QueryLog.new(@record.class)
      copy = log.record { locate(id) }
      return reload_with { copy } if copy && !log.sources.all?(&:lagging?)

      fall_back(copy, log)
    end

    def fall_back(copy, log)
      shard = shard_of(copy, log)
      copy = nil if log.empty? # A cached copy may be older than the record.
      return shard.visit { copy ? check_at_primary(copy, log) : reload_unscoped } if shard

      keep(copy, "its shard is unknown")
    end

    def check_at_primary(copy, log)
      doubtful = DoubtfulCopy.new(copy, queried: log.sources.any?)
      row = doubtful.only_row
      return keep(copy, "no plain query can load it") unless row

      begin
        fresh = doubtful.refreshed(row)
      rescue StandardError => e
        doubtful.take_columns(row)
        return keep(copy, "a plain load of its row fails (#{e.class}: #{e.message})")
      end
      reload_with { fresh }
    end

    def keep(copy, why)
      Log.once([@record.class.name, :find], format(MAYBE_STALE, @record.class, why))
      reload_with { copy } if copy
    end

    def locate(id)
      ::GlobalID::Locator.locate(id).then { |found| found if found.is_a?(::ActiveRecord::Base) }
    rescue ::ActiveRecord::RecordNotFound
      nil
    end

    # Returns the shard on which +find+ has looked for the record, if that is certain.
    def shard_of(copy, log)
      return log.sources.first if copy && log.sources.map(&:name).uniq.one?

      @shard if (!copy && log.pools == [@record.class.connection_pool]) || @shard.only?
    end

    def reload_unscoped = reload_with { |query| @record.class.unscoped(&query) }

    # Calls the record's +reload+, with the block in place of the query. The object stays the same, so a callback that
    # has memoized the record sees the fresh values. A model that overrides +reload+ still resets what it has computed.
    def reload_with
      @record.define_singleton_method(:_find_record) { |*options| yield -> { super(*options) } }
      @record.reload
    ensure
      @record.singleton_class.remove_method(:_find_record) # Marshal refuses an object with a singleton method.
    end
  end
end
