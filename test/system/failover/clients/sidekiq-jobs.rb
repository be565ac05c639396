require 'sidekiq'

password, key, role = ENV.values_at('PASSWORD', 'KEY', 'ROLE')
exec('sidekiq', '--require', File.expand_path(__FILE__), '--queue', key) if role == 'worker' && !Sidekiq.server?

$stdout.sync = true
Sidekiq.public_send(Sidekiq.server? ? :configure_server : :configure_client) do |config|
  config.logger = Sidekiq::Logger.new($stderr, level: :warn)
  # The recipe goes here.
end

class Job
  include Sidekiq::Job

  def perform(id)
    sleep 1.5 if id % 15 == 0
    $stdout.write("done #{id}\n")
  end
end

return if Sidekiq.server?

puts "version #{Sidekiq::VERSION}"
(1..).each do |id|
  Job.set(queue: key).perform_async(id)
  puts "added #{id}"
rescue RedisClient::Error => error
  puts "failed #{id} #{error.inspect}"
ensure
  sleep 0.2
end
