# frozen_string_literal: true

# Adds up an order. Nothing here is specific to Covey.
def lambda_handler(event:, context:)
  lines = event.fetch('lines')
  puts "adding #{lines.size} lines in #{context.function_name}"
  { cents: lines.sum { |line| line.fetch('count') * line.fetch('cents') } }
end
