# A Rack application. Each request appends a byte to a file, and gets the file's length.

File.open("count", "a").close
File.open(".", &:fsync)

run lambda { |_request|
  count = File.open("count", "a") do |file|
    file.flock(File::LOCK_EX)
    file.write("+")
    file.fdatasync
    file.size.to_s
  end
  [200, { "content-length" => count.size.to_s }, [count]]
}
