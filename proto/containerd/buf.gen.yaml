version: v2
plugins:
  - local: protoc-gen-ts_proto
    out: ../src/worker/containerd/gen
    opt:
      - outputServices=grpc-js
      - outputClientImpl=false
      - outputJsonMethods=false
      - outputPartialMethods=false
      - forceLong=number
      - importSuffix=.ts
      - esModuleInterop=true
      - useOptionals=messages
      - enumsAsLiterals=true
      - unrecognizedEnum=false
      - useDate=false
      - env=node
      - useExactTypes=false
