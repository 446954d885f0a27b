# rubocop's defaults, in the style of the gem.
AllCops:
  TargetRubyVersion: 3.1
  NewCops: disable
  SuggestExtensions: false

Style/StringLiterals:
  EnforcedStyle: double_quotes
Style/StringLiteralsInInterpolation:
  EnforcedStyle: double_quotes

Metrics/MethodLength:
  Max: 25
Metrics/ParameterLists:
  CountKeywordArgs: false
Metrics/ClassLength:
  Max: 250
Metrics/AbcSize:
  Max: 30
  # Each assertion counts as a branch.
  Exclude: ["**/test/*.rb"]

# This one takes the version from the gemspec that it loads.
Gemspec/RequiredRubyVersion:
  Exclude: ["**/portalock.gemspec"]

# lib/portalock.rb describes this module. YARD would show a second comment in place of that one.
Style/Documentation:
  AllowedConstants: [Portalock]
