# Rejects time.sleep() without a comment on its line or on the line before it.
/^[^#"']*time\.sleep\(/ && !/  # / && previous !~ /^ *# / {
    print FILENAME ":" FNR ": wait for a condition with until(), or give the reason in a comment"
    failed = 1
}
{ previous = $0 }
END { exit failed }
