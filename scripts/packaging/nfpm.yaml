# The .deb and the .rpm. scripts/release runs nfpm in the folder of a Linux archive.
name: covey
arch: ${ARCH}
version: ${PACKAGE_VERSION}
version_schema: none
section: admin
maintainer: The Covey authors
license: Apache-2.0
description: |
  Serverless cluster for your own machines
  Covey runs functions, queues, streams, tables and buckets with one binary
  per machine. This package has the node and the command line.
recommends: [ca-certificates]
suggests: [python3, nodejs]
contents:
  - {src: covey, dst: /usr/bin/covey}
  - {src: covey.service, dst: /usr/lib/systemd/system/covey.service}
  - {dst: /etc/covey, type: dir}
  - {src: node.yaml, dst: /etc/covey/node.yaml, type: config|noreplace, file_info: {mode: 0600}} # it may hold a join token
  - {src: node.env, dst: /etc/covey/node.env, type: config|noreplace, file_info: {mode: 0600}} # it may hold credentials
  - {src: completions/covey.bash, dst: /usr/share/bash-completion/completions/covey}
  - {src: completions/covey.fish, dst: /usr/share/fish/vendor_completions.d/covey.fish}
  - {src: completions/covey.zsh, dst: /usr/share/zsh/vendor-completions/_covey, packager: deb}
  - {src: completions/covey.zsh, dst: /usr/share/zsh/site-functions/_covey, packager: rpm}
  - {dst: /usr/share/doc/covey, type: dir}
  - {src: LICENSE, dst: /usr/share/doc/covey/copyright}
  - {src: THIRD_PARTY_NOTICES, dst: /usr/share/doc/covey/THIRD_PARTY_NOTICES}
scripts:
  postinstall: ../../../scripts/packaging/postinstall
  preremove: ../../../scripts/packaging/preremove
rpm:
  buildhost: localhost # the default would make the checksum depend on the machine
