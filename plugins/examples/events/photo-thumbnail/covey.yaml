name: photo-thumbnail
runtime: python
permissions:
  - bucket/photos: get
  - bucket/thumbnails: put
  - function/thumbnail: invoke
triggers:
  new-photo: {bucket: photos, suffix: .jpg, changes: created}
sources:
  bucket/thumbnails: {}
