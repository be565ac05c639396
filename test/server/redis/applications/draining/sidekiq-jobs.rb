require 'sidekiq'
require 'sidekiq/launcher'

mode, port = ARGV
$stdout.sync = true
Sidekiq.logger = Logger.new($stderr, level: Logger::ERROR)
Redis.silence_deprecations = true
Sidekiq.redis = { url: "redis://127.0.0.1:#{port}", size: 10 }

class Job
  include Sidekiq::Worker

  def perform(id, _payload)
    $stdout.write("done #{id}\n")
  end
end

if mode == 'fill'
  (1..).each do |id|
    Job.perform_async(id, 'x' * Integer(ENV['JOB_BYTES']))
    $stdout.write("added #{id}\n")
  rescue Redis::CommandError => error
    raise unless error.message.include?('OOM')
    break
  end
else
  Sidekiq::Launcher.new(Sidekiq.options.merge(queues: ['default'], concurrency: 4)).run
  sleep
end
