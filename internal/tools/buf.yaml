# Protobuf module of the whole repository: .proto files live in the Go package
# that uses them. Generate with `make generate`; the output is committed.
version: v2
modules:
  - path: .
lint:
  use: [STANDARD]
  except:
    # Directories are Go packages here, so they cannot follow the proto package.
    - PACKAGE_DIRECTORY_MATCH
breaking:
  use: [WIRE]
