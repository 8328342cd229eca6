# Writes a dataset with the cache of Rails or with Sidekiq, and prints the library's name and version.
#
# Usage: ruby write.rb DATASET PORT COUNT INPUTS

require "json"
require "logger"

DAY_SECONDS = 86_400
# One job in this many is scheduled, which puts it into a sorted set.
SCHEDULED_EVERY = 4

def write_fragments(url, records, **options)
  require "active_support"
  require "active_support/cache"
  require "digest"
  # By default, the cache ignores the errors of its server.
  fail_loudly = ->(exception:, **) { raise exception }
  cache = ActiveSupport::Cache.lookup_store(:redis_cache_store, url: url, error_handler: fail_loudly, **options)
  template = Digest::MD5.hexdigest("shop/fragment")
  records.each do |record|
    key = "views/shop/fragment:#{template}/orders/#{record["order"]["id"]}"
    cache.write(key, record["html"], expires_in: DAY_SECONDS, version: record["time"].to_s)
  end
  "ActiveSupport #{ActiveSupport.version}"
end

def write_jobs(url, records)
  require "sidekiq"
  Redis.silence_deprecations = true
  Sidekiq.redis = { url: url }
  records.each_with_index do |record, number|
    name = %w[ReceiptMailerJob ReserveStockJob UpdateCustomerJob][number % 3]
    job = { "class" => name, "args" => [record["order"]["id"], *record["user"].values_at("email", "name")] }
    job["at"] = Time.now.to_f + DAY_SECONDS if (number % SCHEDULED_EVERY).zero?
    Sidekiq::Client.push(job)
  end
  "Sidekiq #{Sidekiq::VERSION}"
end

dataset, port, count, inputs = ARGV
url = "redis://127.0.0.1:#{port}"
records = File.foreach(inputs).lazy.take(Integer(count)).map { |line| JSON.parse(line) }
case dataset
when "rails" then puts write_fragments(url, records)
when "rails-plain" then puts write_fragments(url, records, compress: false)
when "sidekiq" then puts write_jobs(url, records)
else abort "unknown dataset #{dataset}"
end
