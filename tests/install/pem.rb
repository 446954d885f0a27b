# frozen_string_literal: true

# Prints what the options for PEM texts say with a library that lacks them. The argument is the server's URL.
require "portalock"

%i[tls_ca_pem tls_client_certificate_pem].each do |option|
  Portalock::Client.new(ARGV.fetch(0), option => "text")
rescue Portalock::Unsupported => e
  puts e.message
end
