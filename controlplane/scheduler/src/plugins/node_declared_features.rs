//! NodeDeclaredFeatures.
