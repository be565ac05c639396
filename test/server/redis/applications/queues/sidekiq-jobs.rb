# Jobs of Sidekiq. It takes a job without acknowledging it, so the one that is on its way at a kill may be lost.

require 'sidekiq'
require 'sidekiq/launcher'

sentinels = ARGV.map do |address|
  host, port = address.split(':')
  { host: host, port: port.to_i }
end
Sidekiq.logger.level = Logger::FATAL
Redis.silence_deprecations = true
# Without the last option, a push is sent again when its reply is lost: then there are two jobs.
redis = { url: 'redis://mymaster', sentinels: sentinels, reconnect_attempts: 0 }
[:configure_client, :configure_server].each { |configure| Sidekiq.public_send(configure) { |it| it.redis = redis } }

FREE = Thread::SizedQueue.new(100)

# With a buffer, the threads of Ruby 3.1 can repeat or lose a line. Ruby 3.4 is not affected.
$stdout.sync = true

def say(line)
  $stdout.write("#{line}\n")
end

# A pop without a reply may have lost a job. The client repeats it, and reports nothing.
module Taking
  def call(command)
    super
  rescue Redis::BaseError => error
    say("taken without a reply: #{error.message}") if command.first == :brpop && error.message.match?(/lost|timed out|UNKNOWN/)
    raise
  end
end
Redis::Client.prepend(Taking)

class Job
  include Sidekiq::Worker

  def perform(id)
    say("done #{id}")
    FREE.pop
  end
end

Sidekiq::Launcher.new(Sidekiq.options.merge(queues: ['default'], concurrency: 4)).run

(1..).each do |id|
  FREE << id
  begin
    Job.perform_async(id)
    say("added #{id}")
  rescue Redis::BaseError => error
    say("unknown #{id}: #{error.message}")
    FREE.pop
  end
end
