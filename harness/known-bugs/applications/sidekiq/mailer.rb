# frozen_string_literal: true

# A mailer. Run by `sidekiq` it is the worker, and run by `ruby` the web server.

require "sidekiq"

Redis.silence_deprecations = true
Sidekiq.options[:poll_interval_average] = 0.5
$stdout.sync = true

# Records that a mail was sent, and how late.
class Mail
  include Sidekiq::Worker
  sidekiq_retry_in { 1 }

  def perform(id, due)
    # Each execution has its own key, so that a repeated command does not count as a second mail.
    execution = SecureRandom.hex
    Sidekiq.redis { |redis| redis.hset("sent", execution, [id, Time.now.to_f - due].to_json) }
  end
end

unless Sidekiq.server?
  require "webrick"

  server = WEBrick::HTTPServer.new(Port: 8080, AccessLog: [])
  server.mount_proc("/mail") do |request, _reply|
    id, delay = JSON.parse(request.body).values_at("id", "delay")
    Mail.perform_in(delay, id, Time.now.to_f + delay)
  end
  server.mount_proc("/sent") do |_request, reply|
    reply.body = Sidekiq.redis { |redis| redis.hvals("sent") }.map { |entry| JSON.parse(entry) }.to_json
  end
  server.start
end
