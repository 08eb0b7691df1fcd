# The numbers fill more than a pipe's buffer. `head` ends `yes` with SIGPIPE.
set -eu
seq 20000 | tee numbers | sort -rn | gzip >sorted.gz &
lines=$(yes | head -n 3 | wc -l)
wait $!
gzip -dc sorted.gz | tac | cmp - numbers
echo "$lines lines, and the largest number is $(gzip -dc sorted.gz | head -n 1)"
