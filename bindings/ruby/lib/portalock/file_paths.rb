# frozen_string_literal: true

module Portalock
  # Makes the relative paths of a client's password file and TLS files absolute. A forked child makes its client anew
  # and reads these files again, but its working directory may be another one: Process.daemon changes it to /.
  # @api private
  class FilePaths
    # The options of a client that name files.
    OPTIONS = %i[password_file tls_ca_file tls_client_certificate].freeze
    # The parameters of a URL that name files, as in src/routing/url.
    PARAMETERS = %w[password_file tls_ca_file ssl_ca_certs ssl_ca_path tls_cert_file ssl_certfile tls_key_file
                    ssl_keyfile sentinel_password_file].freeze
    private_constant :OPTIONS, :PARAMETERS

    # @return [String, nil] the working directory; nil if it is deleted, or if its path is not valid text for the
    #   library
    def self.working_directory
      Arguments.text(Dir.pwd.b, "the working directory")
    rescue SystemCallError, Invalid
      nil
    end

    # Decodes the percent escapes of a URL. A plus sign stays, because the C library does not read it as a space.
    def self.decode(text) = text.b.gsub(/%\h\h/) { |escape| escape[1..].hex.chr }.force_encoding(Encoding::UTF_8)

    # Files are searched in the working directory first, because a deployment may have moved the process to a directory
    # with newer files.
    # @param earlier [String, nil] the working directory at the time when the program named the files
    def initialize(earlier)
      @directories = [FilePaths.working_directory, earlier].compact
    end

    # @return [Array(String, Hash)] the URL and the options of a client, with absolute paths for the files that can be
    #   read in one of the two directories. Other paths stay as they are
    def resolve(url, options) = [in_url(Arguments.text(url, "the URL")), in_options(options)]

    private

    def in_url(url)
      place, mark, query = url.partition("?")
      place + mark + query.split("&", -1).map { |pair| in_parameter(pair) }.join("&")
    end

    def in_parameter(pair)
      name, _, path = pair.partition("=")
      directory = directory_of(FilePaths.decode(path)) if PARAMETERS.include?(FilePaths.decode(name))
      directory ? "#{name}=#{File.join(encode(directory), path)}" : pair
    end

    def in_options(options)
      files = options.slice(*OPTIONS).select { |_, value| value }.to_h do |name, value|
        what = "the #{name.to_s.tr("_", " ")}"
        paths = Array(value).map { |path| absolute(Arguments.text(path, what)) }
        [name, paths.one? ? paths.first : paths]
      end
      options.merge(files)
    end

    # Avoids File.expand_path, which would replace a leading ~. It would also drop <tt>link/..</tt> from a path,
    # although the system follows the symbolic link first, and so reaches another directory.
    def absolute(path)
      directory = directory_of(path)
      directory ? File.join(directory, path) : path
    end

    # Returns the first directory in which the file can be read by its absolute path, or nil to leave the path as it is.
    # The file is tested because an absolute path can fail where the relative one works: a deployment may have deleted
    # the earlier directory, and a worker that no longer runs as root may not be allowed to enter the parent
    # directories.
    def directory_of(path)
      return if path.empty? || path.start_with?("/") || path.include?("\0")

      @directories.find { |directory| File.readable?(File.join(directory, path)) }
    end

    def encode(path) = path.b.gsub(%r{[^\w/.-]}) { |byte| format("%%%02X", byte.ord) }
  end
end
