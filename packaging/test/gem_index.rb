# frozen_string_literal: true

# Writes the index of a gem repository for the folder `gems` in the current one. Newer versions of RubyGems have no
# `gem generate_index`.
require "fileutils"
require "rubygems/package"
require "zlib"

specs = Dir["gems/*.gem"].map { |file| Gem::Package.new(file).spec }
names = specs.map { |spec| [spec.name, spec.version, spec.platform.to_s] }
{ specs: names, latest_specs: names, prerelease_specs: [] }.each do |index, list|
  File.binwrite("#{index}.4.8.gz", Zlib.gzip(Marshal.dump(list)))
end
FileUtils.mkdir_p("quick/Marshal.4.8")
specs.each { |spec| File.binwrite("quick/Marshal.4.8/#{spec.full_name}.gemspec.rz", Zlib.deflate(Marshal.dump(spec))) }
