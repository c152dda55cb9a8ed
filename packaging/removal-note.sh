#!/bin/sh
# Runs before the program is removed.
state=$(timeout 10 @PREFIX@/bin/tscluster info --format '{{.Swarm.LocalNodeState}}' 2>/dev/null)
if [ "${state:-inactive}" != inactive ]; then
  echo 'tscluster: this node is still in a cluster, and its containers run until the next reboot.'
  name=$(timeout 10 @PREFIX@/bin/tscluster info --format '{{.Name}}' 2>/dev/null)
  echo "tscluster: install tscluster again to resume, or to remove them with \"tscluster leave --node ${name:-NAME}\"."
fi
echo 'tscluster: the data directory (/var/lib/tscluster by default) stays, with volumes and backups.'
