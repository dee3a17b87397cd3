# Settings for covey.service. The keys are the flags of `covey start`; see its --help.
#
# Set one of these two. They count only while the data directory is empty.
# init: true     # creates a cluster, on the first machine
# join: TOKEN    # from `covey token create --kind join`, or '@FILE'
#
# advertise: 10.0.0.7
# node-memory: 12GiB
# node-label: [disk=ssd]
# tls-name: [covey.example.com]
# trusted-proxies: [10.0.0.2]
