# frozen_string_literal: true

require_relative "helper"

# Without LANG, as under cron, Ruby labels arguments, file names and file contents as binary or US-ASCII.
class EncodingsTest < PortalockTest
  LABELS = [Encoding::BINARY, Encoding::US_ASCII].freeze

  def lock_name = "#{super}-café"

  def test_valid_utf8_names_the_same_lock_under_either_label
    mine = client
    held_elsewhere
    labelled(lock_name).flat_map { |name| [name, name.b.to_sym] }.each do |name|
      assert_equal lock_name, mine.lock(name).name
      refute mine.lock(name).try_acquire
      refute mine.lock_set([name, "#{lock_name}-2"]).try_acquire
      assert mine.locked?(name)
      assert_equal [lock_name], mine.list(name).map(&:name)
    end
  end

  def test_a_set_counts_a_name_once_and_knows_its_token_and_its_holder
    mine = client
    mine.lock_set([lock_name, *labelled(lock_name)], fencing: true, timeout: LONG) do |set|
      labelled(lock_name).each do |name|
        assert_equal set.fencing_token_of(lock_name), set.fencing_token_of(name)
        error = assert_raises(Portalock::Locked) { mine.lock(name).acquire(timeout: 0) }
        assert_includes error.message, "this thread holds it already"
      end
    end
  end

  def test_a_prefix_a_label_and_a_semaphore_take_such_texts
    observer = client(prefix: "é:")
    labelled("é:").zip(labelled(lock_name)) do |prefix, name|
      client(prefix:).semaphore(name, 1, label: name, timeout: LONG) do
        assert_equal [lock_name], observer.permits(lock_name, timeout: LONG).holders.map(&:label)
      end
    end
  end

  def test_other_encodings_are_converted
    mine = client
    %w[ISO-8859-1 UTF-16LE].each { |encoding| assert_equal lock_name, mine.lock(lock_name.encode(encoding)).name }
    assert_equal "Ã©", mine.lock("é".dup.force_encoding("ISO-8859-1")).name
  end

  def test_invalid_bytes_are_refused
    labelled("caf\xE9").each do |name|
      assert_equal "the name is not valid UTF-8", assert_raises(Portalock::Invalid) { client.lock(name) }.message
    end
  end

  private

  # Returns the text once with each encoding of LABELS. The copies are frozen, because the gem must not change the
  # encoding of its arguments.
  def labelled(text) = LABELS.map { |label| text.dup.force_encoding(label).freeze }
end
