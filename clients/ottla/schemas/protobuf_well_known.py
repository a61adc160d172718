"""The files that a Protobuf schema may import without a reference. Pure."""

from __future__ import annotations

import re
from typing import Final

GOOGLE: Final = re.compile(
    r"google/protobuf/(any|api|descriptor|duration|empty|field_mask|source_context|struct"
    r"|timestamp|type|wrappers|compiler/plugin)\.proto"
    r"|google/type/(calendar_period|color|date|datetime|dayofweek|decimal|expr|fraction|interval"
    r"|latlng|localized_text|money|month|phone_number|postal_address|quaternion|timeofday)\.proto"
)
"""Matches Google's files for which Python's libraries have the descriptors."""

# Confluent's serializers import these files without a reference.
_CONFLUENT_FILES: Final = {
    "confluent/meta.proto": """
        package confluent;
        import "google/protobuf/descriptor.proto";
        message Meta {
          string doc = 1; map<string, string> params = 2;
          repeated string tags = 3; repeated Rule rules = 4;
        }
        message Rule { string name = 1; string doc = 2; string expr = 3; string sql = 4; }
        extend google.protobuf.FileOptions { Meta file_meta = 1088; }
        extend google.protobuf.MessageOptions { Meta message_meta = 1088; }
        extend google.protobuf.FieldOptions { Meta field_meta = 1088; }
        extend google.protobuf.EnumOptions { Meta enum_meta = 1088; }
        extend google.protobuf.EnumValueOptions { Meta enum_value_meta = 1088; }""",
    "confluent/type/decimal.proto": """
        package confluent.type;
        message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }""",
    "confluent/type/variant.proto": """
        package confluent.type;
        message Variant { bytes metadata = 1; bytes value = 2; }""",
    "confluent/types/decimal.proto": 'import public "confluent/type/decimal.proto";',
}
# The features of editions that only a code generator uses. Python's libraries lack these files.
_FEATURE_FILES: Final = {
    "cpp": """
        extend google.protobuf.FeatureSet { optional CppFeatures cpp = 1000; }
        message CppFeatures {
          optional bool legacy_closed_enum = 1;
          optional StringType string_type = 2;
          optional bool enum_name_uses_string_view = 3;
          enum StringType { STRING_TYPE_UNKNOWN = 0; VIEW = 1; CORD = 2; STRING = 3; }
        }""",
    "java": """
        extend google.protobuf.FeatureSet { optional JavaFeatures java = 1001; }
        message JavaFeatures {
          optional bool legacy_closed_enum = 1;
          optional Utf8Validation utf8_validation = 2;
          optional bool large_enum = 3;
          optional bool use_old_outer_classname_default = 4;
          optional NestInFileClassFeature.NestInFileClass nest_in_file_class = 5;
          enum Utf8Validation { UTF8_VALIDATION_UNKNOWN = 0; DEFAULT = 1; VERIFY = 2; }
          message NestInFileClassFeature {
            enum NestInFileClass { NEST_IN_FILE_CLASS_UNKNOWN = 0; NO = 1; YES = 2; LEGACY = 3; }
          }
        }""",
    "go": """
        extend google.protobuf.FeatureSet { optional GoFeatures go = 1002; }
        message GoFeatures {
          optional bool legacy_unmarshal_json_enum = 1;
          optional APILevel api_level = 2;
          optional StripEnumPrefix strip_enum_prefix = 3;
          enum APILevel { API_LEVEL_UNSPECIFIED = 0; API_OPEN = 1; API_HYBRID = 2; API_OPAQUE = 3; }
          enum StripEnumPrefix {
            STRIP_ENUM_PREFIX_UNSPECIFIED = 0; STRIP_ENUM_PREFIX_KEEP = 1;
            STRIP_ENUM_PREFIX_GENERATE_BOTH = 2; STRIP_ENUM_PREFIX_STRIP = 3;
          }
        }""",
}
_FEATURES_PROTO_PREAMBLE: Final = (
    'syntax = "proto2"; package pb; import "google/protobuf/descriptor.proto";'
)
TEXTS: Final = {name: 'syntax = "proto3";' + text for name, text in _CONFLUENT_FILES.items()} | {
    f"google/protobuf/{language}_features.proto": _FEATURES_PROTO_PREAMBLE + text
    for language, text in _FEATURE_FILES.items()
}


def file_of(type_name: str) -> str | None:
    """Return the file that would define a type such as `google.protobuf.Timestamp`, or None."""
    package, _, name = type_name.removeprefix(".").rpartition(".")
    if name.endswith("Value"):
        name = "struct" if name in ("Value", "ListValue", "NullValue") else "wrappers"
    elif name.endswith("Options"):
        name = "descriptor"
    stems = (name, re.sub(r"\B([A-Z])", r"_\1", name))
    files = (f"{package.replace('.', '/')}/{stem.lower()}.proto" for stem in stems)
    return next((file for file in files if GOOGLE.fullmatch(file) or file in TEXTS), None)
