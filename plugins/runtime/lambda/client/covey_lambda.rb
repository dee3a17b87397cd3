# frozen_string_literal: true

# Covey's runtime interface client for Ruby. It hands over to AWS's client if that gem is
# installed. The arguments are the directories of the layers.

root = ENV.fetch('LAMBDA_TASK_ROOT')
layers = ARGV.slice!(0..)
$stdout.sync = true
$LOAD_PATH.unshift(root, *layers.map { "#{_1}/ruby/lib" })

# Gems that were installed for another version of Ruby work unless they have native code.
abi = RbConfig::CONFIG['ruby_version']
homes = ["#{root}/vendor/bundle/ruby", *layers.map { "#{_1}/ruby/gems" }].flat_map do |dir|
  Dir.glob('*', base: dir).reverse.partition { _1 == abi }.flatten.map { "#{dir}/#{_1}" }
end
ENV['GEM_PATH'] = (homes | Gem.path).join(':')
ENV['GEM_HOME'] ||= homes.first
Gem.clear_paths
# Bundler would look only in the directory of this version, so hide its path setting.
if File.file?("#{root}/.bundle/config") && !File.directory?("#{root}/vendor/bundle/ruby/#{abi}")
  settings = File.readlines("#{root}/.bundle/config").grep_v(/^BUNDLE_(PATH|DEPLOYMENT):/)
  File.write("#{__dir__}/config", settings.join)
  ENV['BUNDLE_APP_CONFIG'] ||= __dir__
end

# Handlers use these without requiring them, because AWS's client has done so.
%w[json logger net/http stringio time].each { require _1 }

unless Gem::Specification.find_all_by_name('aws_lambda_ric', '>= 3').empty?
  require 'aws_lambda_ric'
  AwsLambdaRIC::Bootstrap.new.start
  exit
end

# The handler's context argument.
class LambdaContext
  attr_reader :aws_request_id, :invoked_function_arn, :deadline_ms, :client_context, :identity, :tenant_id

  def initialize(headers)
    @aws_request_id = headers['Lambda-Runtime-Aws-Request-Id']
    @invoked_function_arn = headers['Lambda-Runtime-Invoked-Function-Arn']
    @deadline_ms = headers['Lambda-Runtime-Deadline-Ms'].to_i
    @client_context = headers['Lambda-Runtime-Client-Context']&.then { JSON.parse(_1) }
  end

  def function_name = ENV['AWS_LAMBDA_FUNCTION_NAME']
  def function_version = ENV['AWS_LAMBDA_FUNCTION_VERSION']
  def memory_limit_in_mb = ENV['AWS_LAMBDA_FUNCTION_MEMORY_SIZE']
  def log_group_name = ENV['AWS_LAMBDA_LOG_GROUP_NAME']
  def log_stream_name = ENV['AWS_LAMBDA_LOG_STREAM_NAME']
  def get_remaining_time_in_millis = [deadline_ms - Process.clock_gettime(Process::CLOCK_REALTIME, :millisecond), 0].max
end

# One connection to the Runtime API.
class CoveyLambda
  PREFIX = '/2018-06-01/runtime/'

  # Loads FILE.METHOD or FILE.CLASS.METHOD.
  def self.handler(notation)
    file, *owner, name = notation.split('.')
    raise ArgumentError, "the handler #{notation} is not FILE.METHOD or FILE.CLASS.METHOD" if name.nil? || owner.size > 1

    require file
    (owner.empty? ? TOPLEVEL_BINDING.receiver : Object.const_get(owner.first)).method(name)
  rescue LoadError => e
    raise e, "#{e.message}; this node has Ruby #{RUBY_VERSION} and looks for gems in vendor/bundle and in layers", e.backtrace
  end

  def initialize
    host, port = ENV.fetch('AWS_LAMBDA_RUNTIME_API').split(':')
    @http = Net::HTTP.start(host, port, nil, read_timeout: nil, keep_alive_timeout: Float::INFINITY)
  end

  def serve(handler)
    loop do
      call = @http.get("#{PREFIX}invocation/next").tap(&:value)
      context = LambdaContext.new(call)
      ENV['_X_AMZN_TRACE_ID'] = call['Lambda-Runtime-Trace-Id']
      begin
        result = handler.call(event: JSON.parse(call.body), context: context)
        reply = result.is_a?(IO) || result.is_a?(StringIO) ? [result.read, 'application/octet-stream'] : [result.to_json]
      rescue StandardError, ScriptError, SystemStackError => e
        report("invocation/#{context.aws_request_id}", 'Function', e)
      else
        post("invocation/#{context.aws_request_id}/response", *reply)
      end
    end
  end

  def report(path, phase, error)
    message = (error.respond_to?(:original_message) ? error.original_message : error.message).dup.force_encoding('UTF-8').scrub
    stack = Array(error.backtrace).reject { _1.start_with?(__FILE__) }.first(100)
    post("#{path}/error", JSON.generate(errorType: "#{phase}<#{error.class}>", errorMessage: message, stackTrace: stack))
  end

  private

  def post(path, body, type = 'application/json')
    @http.post(PREFIX + path, body, 'Content-Type' => type)
  rescue Errno::EPIPE, Errno::ECONNRESET, EOFError
    nil # The node closes the connection when a response is too large, and fails the call itself.
  end
end

begin
  handler = CoveyLambda.handler(ENV.fetch('_HANDLER'))
rescue StandardError, ScriptError => e
  CoveyLambda.new.report('init', 'Init', e)
  exit 1
end
(ENV.fetch('AWS_LAMBDA_MAX_CONCURRENCY', '1').to_i - 1).times do
  Thread.new { CoveyLambda.new.serve(handler) }.abort_on_exception = true
end
CoveyLambda.new.serve(handler)
