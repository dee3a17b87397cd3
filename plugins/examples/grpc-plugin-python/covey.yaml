name: python-greeter
runtime: plugin
# Outside this repository, copy function.proto into the folder and use "-I .".
build: /usr/bin/python3 -m grpc_tools.protoc -I ../../grpcplugin/functionpb --python_out=. --grpc_python_out=. function.proto
