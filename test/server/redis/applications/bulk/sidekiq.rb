# Sidekiq with many jobs in each state, and with a large job. See steps.mjs. It keeps no completed jobs.

require 'securerandom'
require 'sidekiq'
require 'sidekiq/api'
require 'sidekiq/fetch'
require 'sidekiq/scheduled'

Sidekiq.logger.level = Logger::FATAL
Redis.silence_deprecations = true
Sidekiq.redis = { url: "redis://#{ARGV[0]}", network_timeout: 30 }
COUNT = ARGV[1].to_i
SMALL = SecureRandom.hex(500)
LARGE = SecureRandom.hex(250_000)

class Job
  include Sidekiq::Worker
end

def step(name)
  return unless ARGV.size == 2 || ARGV.drop(2).any? { |selected| selected.split('=').first == name }

  puts "#{name}: #{JSON.generate(yield(name))}"
end

# Pushes jobs, or schedules them for a time. Their times differ slightly, as those of failed jobs do.
def push(queue, at = nil)
  (1..COUNT).each_slice(1000) do |numbers|
    jobs = { 'class' => Job, 'queue' => queue, 'args' => numbers.map { |n| [SMALL, n] } }
    jobs['at'] = numbers.map { |n| at + n / 1000.0 } if at
    Sidekiq::Client.push_bulk(jobs)
  end
end

# Moves the jobs that are due to their queues, as the poller of a server does.
def promote
  Sidekiq::Scheduled::Enq.new.enqueue_jobs
end

step('add') do |name|
  push(name)
  queue = Sidekiq::Queue.new(name)
  found = [queue.size, queue.count]
  queue.clear
  [found, queue.size]
end

step('promote') do |name|
  push(name, 1)
  before = Sidekiq::ScheduledSet.new.size
  promote
  [before, Sidekiq::ScheduledSet.new.size, Sidekiq::Queue.new(name).size]
end

# Jobs that have failed wait in the sets `retry` and `dead`.
{ 'clearRetries' => Sidekiq::RetrySet.new, 'clearDead' => Sidekiq::DeadSet.new }.each do |name, set|
  step(name) do
    push(name, Time.now.to_f + 3600)
    Sidekiq.redis { |redis| redis.rename('schedule', set.name) }
    found = [set.size, set.count, set.scan('Job').count]
    set.first.retry
    set.clear
    [found, set.size, Sidekiq::Queue.new(name).size]
  end
end

# A job that dies trims the dead set.
step('trimDead') do |name|
  push(name, Time.now.to_f + 3600)
  Sidekiq.redis { |redis| redis.rename('schedule', 'dead') }
  Sidekiq.options[:dead_max_jobs] = 10
  Sidekiq::DeadSet.new.kill(JSON.generate({ 'class' => 'Job', 'args' => [] }))
  Sidekiq::DeadSet.new.size
end

step('large') do |name|
  Sidekiq::Client.push('class' => Job, 'queue' => name, 'args' => [LARGE], 'at' => 1)
  promote
  JSON.parse(Sidekiq::BasicFetch.new(queues: [name]).retrieve_work.job)['args'] == [LARGE]
end
