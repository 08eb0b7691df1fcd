<?php
// Each request appends a byte to a file, and gets the file's length.

$file = fopen('/var/lib/counter/count', 'a');
if (!flock($file, LOCK_EX) || !fwrite($file, '+') || !fdatasync($file) || !fsync(fopen('/var/lib/counter', 'r'))) {
    http_response_code(500);
}
$count = (string) fstat($file)['size'];
header('Content-Length: ' . strlen($count));
echo $count;
