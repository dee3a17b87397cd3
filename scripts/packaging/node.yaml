# Settings for covey.service. The keys are the flags of `covey start`; see its --help.
#
# advertise: 10.0.0.7
# node-memory: 12GiB
# node-label: [disk=ssd]
# tls-name: [covey.example.com]
# trusted-proxies: [10.0.0.2]
