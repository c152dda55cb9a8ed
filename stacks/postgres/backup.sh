# Copies the running database. The link `latest` changes last, so it always names a whole copy.
set -eu
cd /data
exec 9<.
flock 9

remove_other_copies() {
  find . -maxdepth 1 -name 'copy-*' ! -name "$(readlink latest)" -exec rm -r {} +
}

remove_other_copies
copy=copy-$(date -u +%Y%m%dT%H%M%SZ)
PGPASSWORD=$(cat /run/secrets/admin_password) pg_basebackup --host primary --no-password \
  --checkpoint fast --format tar --compress gzip:1 --pgdata "$copy"
ln -sfn "$copy" next
mv -T next latest
sync .
remove_other_copies
du -sh "$copy"
