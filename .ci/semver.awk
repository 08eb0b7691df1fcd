# Reads CHANGELOG.md, and then the report of a failed cargo-semver-checks for `crate`. Prints each break that the upgrade table
# under "Unreleased" does not name. Fails if there is one, or if the report has no break, because the tool itself has then failed.

FNR == NR {
  if (/^## /) is_unreleased = ($0 == "## Unreleased")
  if (is_unreleased && split($0, cells, "|") > 3 && index(cells[2], "`" crate "`")) {
    count = split(cells[3], parts, "`")
    for (i = 2; i < count; i += 2) if (parts[i] ~ /^[A-Za-z0-9_:]+$/) names[parts[i]]
  }
  next
}

/^--- failure/ { rule = $3 }
/^Failed in:/ { is_listing = 1; next }
!/^  / { is_listing = 0 }

is_listing {
  breaks++
  item = $0
  sub(/,? (previously )?(in|at) (file )?[^ ]*:[0-9]+.*/, "", item)
  # The tool names a field or a method before its type in some rules.
  if ($3 == "of" && $4 ~ /^(struct|enum|trait|variant)$/) item = item " " $5 "::" $2
  gsub(/[.]|:+/, "::", item)
  for (name in names) if (item " " ~ "[^A-Za-z0-9_]" name "[^A-Za-z0-9_]") next
  print rule $0
  unnamed++
}

END { exit unnamed > 0 || breaks == 0 }
