# frozen_string_literal: true

require "openssl"

# A certificate authority for tests, which writes its certificates and keys into the given directory.
class Authority
  attr_reader :ca

  def initialize(dir)
    @dir = dir
    @ca = File.join(dir, "ca.pem")
    @key = OpenSSL::PKey::EC.generate("prime256v1")
    @certificate = certificate("authority", @key)
    extend_with(@certificate, "basicConstraints", "CA:TRUE")
    @certificate.sign(@key, "SHA256")
    File.write(@ca, @certificate.to_pem)
  end

  # Makes a certificate for 127.0.0.1. Returns the files of the certificate and its key.
  def certify(name)
    key = OpenSSL::PKey::EC.generate("prime256v1")
    made = certificate(name, key)
    extend_with(made, "subjectAltName", "IP:127.0.0.1")
    made.sign(@key, "SHA256")
    [["pem", made.to_pem], ["key", key.to_pem]].map do |ending, text|
      File.join(@dir, "#{name}.#{ending}").tap { |file| File.write(file, text) }
    end
  end

  private

  def certificate(name, key)
    OpenSSL::X509::Certificate.new.tap do |made|
      made.version = 2
      made.serial = rand(1 << 60)
      made.subject = OpenSSL::X509::Name.new([["CN", name]])
      made.issuer = @certificate ? @certificate.subject : made.subject
      made.public_key = key
      made.not_before = Time.now - 3600
      made.not_after = Time.now + 3600
    end
  end

  def extend_with(made, name, value)
    made.add_extension(OpenSSL::X509::ExtensionFactory.new(nil, made).create_extension(name, value))
  end
end
